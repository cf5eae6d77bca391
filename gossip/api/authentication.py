"""An authentication class that a standalone project can list in its `REST_FRAMEWORK` setting.

REST framework imports this module while it defines `APIView`, so this module must not import a
view.
"""

from django.contrib.auth.models import AnonymousUser
from rest_framework.authentication import BaseAuthentication
from rest_framework.request import Request


class TokenUser(AnonymousUser):
    """The user of a request with a node token. It has no database row, groups or permissions."""

    is_anonymous, is_authenticated, is_active = False, True, True  # type: ignore[assignment]
    is_node_token = True

    def __init__(self, name: str) -> None:
        # REST framework's throttles count requests per `pk`. Only tokens from GOSSIP_TOKENS_FILE
        # have a name, so all other tokens share one `pk`.
        self.pk = self.username = f"node-token:{name}"  # type: ignore[assignment]

    def __str__(self) -> str:
        return self.username


class NodeToken(BaseAuthentication):
    """Authenticates a request that has one of the node's tokens, but only for the node's views.

    If reads don't require a token, a read with a scoped token isn't authenticated by this class.
    The node doesn't enforce scopes on such reads, so the client could otherwise read keys outside
    its scope.

    List this class last, because REST framework uses the first authentication class to choose
    between 401 and 403.
    """

    def authenticate(self, request: Request) -> tuple[TokenUser, None] | None:
        # Only the view that `gossip.api.policies` creates has a `node_token` attribute.
        token = getattr(request.parser_context.get("view"), "node_token", None)
        return (TokenUser(token.name), None) if token and token.is_enforced else None
