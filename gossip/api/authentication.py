"""An authentication class for `REST_FRAMEWORK` of a standalone project.

REST framework imports this module while it defines `APIView`, so it must not import a view.
"""

from django.contrib.auth.models import AnonymousUser
from rest_framework.authentication import BaseAuthentication
from rest_framework.request import Request


class TokenUser(AnonymousUser):
    """The holder of one of the node's tokens. It has no row, no groups and no permissions."""

    is_anonymous, is_authenticated, is_active = False, True, True  # type: ignore[assignment]
    is_node_token = True

    def __init__(self, name: str) -> None:
        # Throttles count by `pk`. Only the tokens of GOSSIP_TOKENS_FILE have names.
        self.pk = self.username = f"node-token:{name}"  # type: ignore[assignment]

    def __str__(self) -> str:
        return self.username


class NodeToken(BaseAuthentication):
    """Counts a token of the node as a user, at the node's views only.

    List it last, because the first class chooses between 401 and 403.
    """

    def authenticate(self, request: Request) -> tuple[TokenUser, None] | None:
        # Only the view of `gossip.api.policies` has this attribute.
        token = getattr(request.parser_context.get("view"), "node_token", None)
        return (TokenUser(token.name), None) if token and token.is_enforced else None
