"""Serves etcd's /metrics, /health, /livez, /readyz and /version, on --listen-metrics-urls and the client URLs."""

import asyncio
import functools
import json
import resource
import sys
from collections.abc import Awaitable, Callable, Mapping, Sequence

from component_base.http2.plain import TEXT, NonGrpcRequest, NonGrpcResponse, not_found
from component_base.metric_types import Gauge
from etcd_raft.front.server.maintenance import API_VERSION, STORAGE_VERSION
from etcd_raft.interfaces import EtcdError, ReplicatedLog

HEALTH_SECONDS = 5.0
HEALTHY = Gauge("etcd_server_health_success", "Successful health checks.")
UNHEALTHY = Gauge("etcd_server_health_failures", "Failed health checks.")

Check = Callable[[], Awaitable[str]]


class MonitoringEndpoints:
    """Handles a member's health, metrics and version endpoints."""

    def __init__(
        self, node: ReplicatedLog, exposition: Callable[[], bytes], alarms: Callable[[], Sequence[str]] = lambda: ()
    ) -> None:
        self._node = node
        self._exposition = exposition
        self._alarms = alarms
        self._routes: dict[str, Callable[[str], Awaitable[NonGrpcResponse]]] = {
            "/metrics": self._metrics,
            "/health": self._health,
            "/version": self._version,
            "/debug/vars": self._debug_vars,
        }
        self._install("/livez", {"serializable_read": self._check_serializable_read})
        self._install(
            "/readyz",
            {
                "data_corruption": self._check_data_corruption,
                "serializable_read": self._check_serializable_read,
                "linearizable_read": self._check_linearizable_read,
                "non_learner": self._check_non_learner,
            },
        )

    async def handle(self, request: NonGrpcRequest) -> NonGrpcResponse:
        route = self._routes.get(request.path)
        if route is None:
            return await not_found(request)
        if request.method not in ("GET", "HEAD"):
            return NonGrpcResponse(405, TEXT, b"Method Not Allowed\n")
        return await route(request.query)

    async def _metrics(self, query: str) -> NonGrpcResponse:
        return NonGrpcResponse(200, "text/plain; version=0.0.4; charset=utf-8", self._exposition())

    async def _version(self, query: str) -> NonGrpcResponse:
        return _json_response(
            200, {"etcdserver": API_VERSION, "etcdcluster": STORAGE_VERSION, "storage": STORAGE_VERSION}
        )

    async def _debug_vars(self, query: str) -> NonGrpcResponse:
        """What etcd publishes there, except about Go. The command line contains no secrets, only names of files."""
        node = self._node
        raft = {
            "id": f"{node.member_id:x}",
            "term": node.term,
            "commit": node.raft_index,
            "lead": f"{node.leader_id:x}",
            "raftState": "StateLeader" if node.is_leader else "StateFollower" if node.leader_id else "StateCandidate",
            "applied": node.applied_index,
        }
        limit = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
        return _json_response(200, {"cmdline": sys.argv, "file_descriptor_limit": limit, "raft.status": raft})

    async def _health(self, query: str) -> NonGrpcResponse:
        reason = await self._unhealthy_reason(query)
        (UNHEALTHY if reason else HEALTHY).add()
        return _json_response(503 if reason else 200, {"health": "false" if reason else "true", "reason": reason})

    async def _unhealthy_reason(self, query: str) -> str:
        """Returns etcd's reason for a failed health check, or an empty string if the member is healthy."""
        options = query.split("&")
        for alarm in self._alarms():
            if f"exclude={alarm}" not in options:
                return f"ALARM {alarm}"
        is_local = "serializable=true" in options
        if self._node.leader_id == 0 and not is_local:
            return "RAFT NO LEADER"
        failure = await (self._check_serializable_read() if is_local else self._check_linearizable_read())
        return f"RANGE ERROR:{failure}" if failure else ""

    # -- Checks: each returns "" if it passes, otherwise the reason

    async def _check_serializable_read(self) -> str:
        return "etcdserver: server stopped" if self._node.has_failed else ""

    async def _check_linearizable_read(self) -> str:
        try:
            async with asyncio.timeout(HEALTH_SECONDS):
                await self._node.read_index()
        except EtcdError as error:
            return error.message
        except TimeoutError:
            return "etcdserver: request timed out"
        return ""

    async def _check_data_corruption(self) -> str:
        return "alarm activated: CORRUPT" if "CORRUPT" in self._alarms() else ""

    async def _check_non_learner(self) -> str:
        return "not supported for learner" if self._node.is_learner else ""

    def _install(self, path: str, checks: Mapping[str, Check]) -> None:
        """Adds a page that runs all checks except those in `exclude`, and one page for each check."""
        self._routes[path] = functools.partial(self._run_checks, checks)
        for name, check in checks.items():
            self._routes[f"{path}/{name}"] = functools.partial(self._run_checks, {name: check})

    async def _run_checks(self, checks: Mapping[str, Check], query: str) -> NonGrpcResponse:
        options = query.split("&")
        report = ""
        status = 200
        for name, check in checks.items():
            if f"exclude={name}" in options:
                continue
            failure = await check()
            report += f"[-]{name} failed: {failure}\n" if failure else f"[+]{name} ok\n"
            status = 503 if failure else status
        if status != 200:
            return NonGrpcResponse(status, TEXT, f"{report}\n".encode())
        is_verbose = any(option.partition("=")[0] == "verbose" for option in options)
        return NonGrpcResponse(200, TEXT, f"{report if is_verbose else ''}ok\n".encode())


def _json_response(status: int, content: Mapping[str, object]) -> NonGrpcResponse:
    """Without spaces, as scripts expect that search for a part of the text."""
    return NonGrpcResponse(status, "application/json", json.dumps(content, separators=(",", ":")).encode())
