"""Health checks, authentication and authorization in plain ASGI. FastAPI is imported on the first API request."""

import shlex
from typing import Any

from component_base import sli_metrics
from contracts import history
from contracts.ingress_traffic import KUBELET_PATH as INGRESS_PATH
from kubelet.agent import KubeletAgent
from kubelet.server import ingress_traffic
from kubelet.server.counters import CountersEndpoint
from kubelet.server.stats import StatsProvider
from serving.delegated_auth import AuthorizationUnavailableError, DelegatedAuth, ResourceAttributes
from serving.health import send_response
from serving.lazy_app import LazyApp

#: The Node subresource that authorizes a request, by the first path segment.
_SUBRESOURCES = {
    "logs": "log",
    "stats": "stats",
    "metrics": "metrics",
    "checkpoint": "checkpoint",
    "statusz": "statusz",
    "flagz": "flagz",
    "storage": "storage",  # not in upstream; the apiserver lacks it, so nodes/proxy does not lead there
}
#: Fine-grained subresources, for which permission on nodes/proxy is sufficient, too.
_FINE_GRAINED = {
    "healthz": "healthz",
    "pods": "pods",
    "configz": "configz",
    "images": "images",
    "runningPods": "pods",
    "runningpods": "pods",
}
VERBS = {"POST": "create", "PUT": "update", "PATCH": "patch", "DELETE": "delete"}


def node_subresources_for_path(path: str) -> list[str]:
    """Returns the Node subresources that authorize a path, in the order of checking. Any one is sufficient."""
    first = path.removeprefix("/").partition("/")[0]
    if first in _SUBRESOURCES:
        return [_SUBRESOURCES[first]]
    return [_FINE_GRAINED[first], "proxy"] if first in _FINE_GRAINED else ["proxy"]


CHECKS = ("ping", "log", "syncloop")
HEALTH_PATHS = ("/healthz", *(f"/healthz/{name}" for name in CHECKS))


class HealthApp:
    """Serves /healthz, both on the local plain HTTP port and on the HTTPS API."""

    def __init__(self, agent: KubeletAgent) -> None:
        self._agent = agent

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        pleg = self._agent.pleg
        path = scope["path"]
        if path not in HEALTH_PATHS:
            await send_response(send, 404, "404 page not found\n")
            return
        for name in CHECKS if path == "/healthz" else [path.rpartition("/")[2]]:
            sli_metrics.record_health_check("healthz", name, pleg.healthy or name != "syncloop")
        if not pleg.healthy:
            await send_response(send, 500, f"pleg was last seen active {pleg.seconds_since_active:.0f}s ago")
        else:
            await send_response(send, 200, "ok")


class LazyApiApp:
    """The ASGI application of the kubelet's HTTPS API.

    It imports the FastAPI routes only when the first request arrives.
    """

    def __init__(self, agent: KubeletAgent, stats: StatsProvider) -> None:
        self._health = HealthApp(agent)
        self._agent = agent
        self._stats = stats
        self._counters = CountersEndpoint(agent)
        self._started = agent.clock.now()
        self._app = LazyApp(self._load_app)

    def _load_app(self) -> Any:
        from kubelet.server.app import create_app

        return create_app(self._agent, self._stats, self._started)

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        if scope["path"] in HEALTH_PATHS:
            await self._health(scope, receive, send)
            return
        path = scope["path"]
        if path == history.KUBELET_PATH:
            await self._counters.serve(send)
            return
        if path == INGRESS_PATH:
            await ingress_traffic.serve(self._agent.settings.ingress_traffic_socket, scope, send)
            return
        if path == "/storage":
            from kubelet.server import storage_agent

            await storage_agent.serve(shlex.split(self._agent.settings.storage_agent_command), scope, send)
            return
        if path.endswith("/") and not path.startswith("/logs/"):
            # Upstream's kubelet ignores a slash at the end, except in a directory of logs.
            scope = {**scope, "path": path.rstrip("/") or "/"}
        await self._app(scope, receive, send)


class AuthMiddleware:
    """Authenticates and authorises every request of the application."""

    def __init__(self, app: Any, auth: DelegatedAuth, node: str) -> None:
        self._app = app
        self._auth = auth
        self._node = node

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        if scope["type"] != "http":
            return
        denial = await self._check_access(scope)
        if denial is not None:
            await send_response(send, *denial)
        else:
            await self._app(scope, receive, send)

    async def _check_access(self, scope: Any) -> tuple[int, str] | None:
        """Returns (status code, message) if the request is denied; otherwise None."""
        user = await self._auth.authenticate_request(scope)
        if user is None:
            return 401, "Unauthorized"
        verb = VERBS.get(scope["method"], "get")
        candidates = node_subresources_for_path(scope["path"])
        for subresource in candidates:
            attributes = ResourceAttributes(verb, "nodes", subresource, self._node)
            try:
                if (await self._auth.authorize(user, attributes))[0]:
                    return None
            except AuthorizationUnavailableError:
                detail = f"user={user.name}, verb={verb}, resource=nodes, subresource={subresource}"
                return 500, f"Authorization error ({detail})"
        names = "[" + " ".join(candidates) + "]"
        return 403, f"Forbidden (user={user.name}, verb={verb}, resource=nodes, subresource(s)={names})"
