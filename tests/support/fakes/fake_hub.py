"""A fake hub, the object that transports report new connections to. It only records them."""

from gossip.runtime.interfaces import OpenLink, Wire


class Link:
    """Records the frames and close codes received on one connection."""

    def __init__(self, wire: Wire, dialed: str | None, remote_is_loopback: bool) -> None:
        self.wire = wire
        self.dialed = dialed
        self.remote_is_loopback = remote_is_loopback
        self.tls = False
        self.only_address: str | None = None
        self.frames: list[str | bytes] = []
        self.codes: list[int | None] = []

    def received(self, data: str | bytes) -> bool:
        self.frames.append(data)
        return True

    async def room(self) -> None:
        pass

    def closed(self, code: int | None) -> None:
        self.codes.append(code)


class Listening:
    """A fake hub that appends each opened connection to `links`."""

    link_type = Link

    def __init__(self) -> None:
        self.links: list[Link] = []

    def opened(
        self,
        wire: Wire,
        *,
        dialed: str | None = None,
        remote_is_loopback: bool = False,
        tls: bool = False,
        only_address: str | None = None,
    ) -> OpenLink:
        self.links.append(self.link_type(wire, dialed, remote_is_loopback))
        self.links[-1].tls = tls
        self.links[-1].only_address = only_address
        return self.links[-1]
