"""Keeps other machines from the admin and the static files, for `GOSSIP_HTTP_ACCESS=local`."""

from gossip.utils.asgi import Application, Receive, Scope, Send
from gossip.utils.loopback import is_forwarded, is_loopback_address


def by_client(*, local: Application, others: Application) -> Application:
    """Return an application that gives `local` only the requests of this machine's processes."""

    async def serve(scope: Scope, receive: Receive, send: Send) -> None:
        address = (scope.get("client") or ("",))[0]
        names = (name.decode("latin-1") for name, _ in scope["headers"])
        is_local = is_loopback_address(address) and not is_forwarded(names)
        await (local if is_local else others)(scope, receive, send)

    return serve
