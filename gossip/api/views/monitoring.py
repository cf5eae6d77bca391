"""Liveness and readiness probes, `/metrics`, and the response to `/ws` without an upgrade."""

from typing import Any, ClassVar

from django.conf import settings
from django.http import HttpResponse, HttpResponseBase
from rest_framework.request import Request
from rest_framework.response import Response

from gossip import services
from gossip.api import metrics
from gossip.api.exceptions import RETRY_AFTER
from gossip.api.permissions import AccessLevel
from gossip.api.responses import failure
from gossip.api.views.base import NodeView
from gossip.core.health import kind_of


class AliveView(NodeView):
    """`/healthz`."""

    needs: ClassVar = {"GET": AccessLevel.PROBE}
    checks_query = False
    sends_age = False
    sends_stale = False

    async def get(self, _request: Request) -> Response:
        """Whether the process responds."""
        # The clients of legacy nodes read `status`.
        return Response({"success": True, "alive": True, "status": "ok"})


class ReadyView(NodeView):
    """`/readyz`."""

    needs: ClassVar = {"GET": AccessLevel.PROBE}
    checks_query = False
    sends_age = False
    sends_stale = False

    async def get(self, _request: Request) -> HttpResponse:
        """Whether the node can serve."""
        state = services.ready()
        if state.ready:
            return Response({"success": True, "ready": True})
        reasons = state.reasons
        if settings.GOSSIP.local_http or settings.GOSSIP.reads_need_token:
            # This path needs no token, and the details name keys, files and peers.
            reasons = tuple(map(kind_of, reasons))
        message = f"Not ready: {'; '.join(reasons)}"
        return failure(503, message, headers=RETRY_AFTER, reasons=reasons)

    async def options(  # type: ignore[override]
        self, request: Request, *_args: Any, **_kwargs: Any
    ) -> HttpResponseBase:
        # HAProxy probes with this method by default, and takes a 204 for ready.
        checked = await self.get(request)
        return await super().options(request) if checked.status_code == 200 else checked


class MetricsView(NodeView):
    """`/metrics`."""

    needs: ClassVar = {"GET": AccessLevel.READ}
    sends_stale = False

    async def get(self, _request: Request) -> HttpResponse:
        """Metrics for Prometheus."""
        body = await metrics.exposition()
        length = {"Content-Length": str(len(body))}
        return HttpResponse(body, content_type=metrics.CONTENT_TYPE, headers=length)


class LinkView(NodeView):
    """`/ws` without an upgrade; with one, it is a link of a peer and does not get here."""

    needs: ClassVar = {"GET": AccessLevel.PROBE}
    checks_query = False
    sends_age = False
    sends_stale = False

    async def get(self, _request: Request) -> HttpResponse:
        message = (
            "This path speaks WebSocket. A proxy in between has to pass on the headers Upgrade and"
            " Connection"
        )
        return failure(426, message, headers={"Upgrade": "websocket", "Connection": "upgrade"})
