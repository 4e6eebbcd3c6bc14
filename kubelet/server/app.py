"""The routes of the kubelet API: logs, streams, pods, stats. `AuthMiddleware` has already authorized the request."""

import asyncio
import os
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from pathlib import Path

import msgspec
from fastapi import FastAPI, Request, Response
from fastapi.responses import JSONResponse, StreamingResponse

from apimachinery.schema import yaml_body
from component_base import metrics, sli_metrics
from component_base.durations import format_duration
from component_base.metrics_text import Family, labelled
from kubelet.agent import Agent
from kubelet.containers.cgroup_stats import read_network_stats
from kubelet.cri.client import CriError
from kubelet.runtime_state import RuntimeContainer, State
from kubelet.server.cadvisor import cadvisor_metrics, pod_network_stats
from kubelet.server.gauges import gauges
from kubelet.server.logs import KubeletError, LogOptions, LogReadOffsets, has_log, log_options, read_log
from kubelet.server.stats import StatsProvider, resource_metrics
from kubelet.server.streams import join
from kubelet.server.summary import summary, volume_stats
from kubelet.settings import CONFIGURATION
from kubelet.sync.worker import PodWorker
from serving.log_files import add_log_files
from serving.plain_app import NOT_FOUND, error_response, plain_app
from skiff_pb.cri import runtime_pb2 as cri


def api(agent: Agent, stats: StatsProvider, started: float) -> FastAPI:
    """Builds the FastAPI application of the kubelet API. Health checks and authentication happen in front of it."""
    app = plain_app("kubelet")
    _pod_routes(app, agent)
    heard = LogReadOffsets(agent.clock)
    _stream_routes(app, agent, heard)
    _log_routes(app, agent, heard)
    _stats_routes(app, agent, stats, started)
    add_log_files(app, agent.settings.node_logs)
    parts = {str(getattr(route, "path", "")).split("/")[1] for route in app.routes}

    @app.exception_handler(404)
    async def missing(request: Request, error: Exception) -> Response:
        """Returns 404 with upstream's text, which depends on whether the path prefix is known."""
        return error_response(404, "404: Page Not Found" if request.url.path.split("/")[1] in parts else NOT_FOUND)

    @app.exception_handler(KubeletError)
    async def refused(request: Request, error: KubeletError) -> Response:
        return error_response(error.code, error.text)

    @app.exception_handler(CriError)
    async def failed(request: Request, error: CriError) -> Response:
        return error_response(500, str(error))

    return app


def _find(agent: Agent, namespace: str, name: str, uid: str = "") -> PodWorker:
    worker = agent.fleet.find(namespace, name, uid)
    if worker is None:
        raise KubeletError(404, f'pod "{name}_{namespace}" does not exist')
    return worker


def _running(worker: PodWorker, container: str) -> RuntimeContainer:
    last = worker.seen.latest(container)
    if last is None or last.state is not State.RUNNING:
        raise KubeletError(404, f'container not found ("{container}")')
    return last


def _pod_routes(app: FastAPI, agent: Agent) -> None:
    def listed(workers: list[PodWorker]) -> Response:
        pods = [msgspec.structs.replace(worker.pod, status=worker.status) for worker in workers]
        items = msgspec.to_builtins(pods)
        return JSONResponse({"kind": "PodList", "apiVersion": "v1", "metadata": {}, "items": items})

    @app.get("/pods")
    async def pods() -> Response:
        return listed(list(agent.fleet.workers.values()))

    @app.get("/runningpods")
    async def running() -> Response:
        return listed([w for w in agent.fleet.workers.values() if w.seen.running])

    @app.get("/configz")
    async def configuration() -> Response:
        """Returns the settings as a KubeletConfiguration; `config.yaml` maps its fields to our settings."""
        settings, schema = agent.settings, await asyncio.to_thread(CONFIGURATION.read_bytes)
        known = yaml_body.parse(schema)[0]
        named = {
            one: field_schema.get("flag", "").replace("-", "_") for one, field_schema in known["properties"].items()
        }
        config = {one: getattr(settings, name) for one, name in named.items() if hasattr(settings, name or "-")}
        config = {one: format_duration(value) if type(value) is float else value for one, value in config.items()}
        config |= {"kind": known["kind"], "apiVersion": known["apiVersion"], "evictionHard": settings.evictions.hard}
        config["containerLogMaxSize"] = str(settings.container_log_max_size)
        config |= {"cgroupDriver": "cgroupfs", "failSwapOn": False, "podPidsLimit": settings.pod_pids_limit or -1}
        config["memorySwap"] = {"swapBehavior": settings.memory_swap_behavior}
        return Response(msgspec.json.encode({"kubeletconfig": config}, enc_hook=str), media_type="application/json")

    @app.get("/images/{image:path}")
    async def read_image(image: str, digest: str = "", offset: int = 0) -> Response:
        """Serves a locally loaded image, which no registry has, to other nodes."""
        parts = agent.runtime.read_image(image, digest, offset)
        first = await anext(parts, None)  # An error must come before the response begins.

        async def body() -> AsyncIterator[bytes]:
            yield first.data if first is not None else b""
            async for part in parts:
                yield part.data

        return StreamingResponse(body(), media_type="application/octet-stream")


def _stream_routes(app: FastAPI, agent: Agent, heard: LogReadOffsets) -> None:
    async def joined(request: Request, url: Callable[[], Awaitable[str]], query: str = "") -> Response:
        upgrade = request.scope.get("extensions", {}).get("skiff.upgrade")
        if upgrade is None:
            raise KubeletError(500, "Upgrade request required")
        try:
            await join(upgrade, request.method, await url() + query, request.scope["headers"])
        except OSError as error:
            raise KubeletError(500, f"error dialing backend: {error}") from error
        return Response()

    async def execute(request: Request, namespace: str, pod: str, container: str, uid: str = "") -> Response:
        seen = _running(_find(agent, namespace, pod, uid), container)
        params = request.query_params
        wanted = cri.ExecRequest(container_id=seen.id, cmd=params.getlist("command"), **_streams(params))
        return await joined(request, lambda: agent.runtime.exec_url(wanted))

    async def attach(request: Request, namespace: str, pod: str, container: str, uid: str = "") -> Response:
        worker = _find(agent, namespace, pod, uid)
        spec, seen = worker.pod.container(container), worker.seen.latest(container)
        # `kubectl run -i` has just read the log, and attaches even if a short command has already exited.
        known = heard.query(seen.id) if seen is not None and spec is not None and spec.stdinOnce else ""
        if seen is None or not known:
            seen = _running(worker, container)
        streams = _streams(request.query_params)
        streams["tty"] = bool(spec is not None and spec.tty)
        if streams["tty"]:
            streams["stderr"] = False
        wanted = cri.AttachRequest(container_id=seen.id, **streams)
        return await joined(request, lambda: agent.runtime.attach_url(wanted), known)

    async def forward(request: Request, namespace: str, pod: str, uid: str = "") -> Response:
        sandbox = _find(agent, namespace, pod, uid).seen.sandbox
        if sandbox is None or not sandbox.ready:
            raise KubeletError(500, f'pod not found ("{pod}_{namespace}")')
        ports = [int(p) for value in request.query_params.getlist("port") for p in value.split(",") if p]
        return await joined(request, lambda: agent.runtime.port_forward_url(sandbox.id, ports))

    async def run(request: Request, namespace: str, pod: str, container: str, uid: str = "") -> Response:
        seen = _running(_find(agent, namespace, pod, uid), container)
        command = request.query_params.get("cmd", "").split()
        result = await agent.runtime.exec_sync(seen.id, command, 0)
        return Response(result.stdout + result.stderr, 200 if result.exit_code == 0 else 500)

    for prefix, handler in (("exec", execute), ("attach", attach), ("run", run)):
        methods = ["POST"] if prefix == "run" else ["GET", "POST"]
        app.add_api_route(f"/{prefix}/{{namespace}}/{{pod}}/{{container}}", handler, methods=methods)
        app.add_api_route(f"/{prefix}/{{namespace}}/{{pod}}/{{uid}}/{{container}}", handler, methods=methods)
    app.add_api_route("/portForward/{namespace}/{pod}", forward, methods=["GET", "POST"])
    app.add_api_route("/portForward/{namespace}/{pod}/{uid}", forward, methods=["GET", "POST"])


def _streams(asked: Mapping[str, str]) -> dict[str, bool]:
    """Accepts the apiserver's parameter names and those of the API. Raises KubeletError if no stream is requested."""

    def on(*names: str) -> bool:
        return any(asked.get(name) in ("1", "true") for name in names)

    tty = on("tty")
    wanted = {
        "stdin": on("input", "stdin"),
        "stdout": on("output", "stdout"),
        "stderr": on("error", "stderr") and not tty,
    }
    if not any(wanted.values()):
        raise KubeletError(400, "you must specify at least 1 of stdin, stdout, stderr")
    return {**wanted, "tty": tty}


def _log_routes(app: FastAPI, agent: Agent, heard: LogReadOffsets) -> None:
    @app.get("/containerLogs/{namespace}/{pod}/{container}")
    async def logs(request: Request, namespace: str, pod: str, container: str) -> Response:
        worker = _find(agent, namespace, pod)
        if worker.pod.container(container) is None:
            raise KubeletError(404, f'container "{container}" not found in pod "{pod}"')
        options = log_options(request.query_params, agent.clock.now())
        previous = request.query_params.get("previous") in ("true", "1")
        seen = log_source(worker, container, previous)
        path = Path(seen.log_path)
        if not await asyncio.to_thread(has_log, path):
            raise KubeletError(404, f"the log file of container {container} does not exist: {path}")

        def runs() -> bool:
            last = worker.seen.latest(container)
            return last is not None and last.id == seen.id and last.state in (State.RUNNING, State.CREATED)

        def reached(position: int) -> None:
            if options == LogOptions():
                heard.note(seen.id, position)

        return StreamingResponse(read_log(path, options, agent.clock, runs, reached), media_type="text/plain")


def log_source(worker: PodWorker, container: str, previous: bool) -> RuntimeContainer:
    """Returns the container attempt whose log is requested."""
    name = worker.pod.metadata.name
    attempts = [c for c in worker.seen.attempts(container) if c.log_path]
    if previous:
        ended = [c for c in attempts[1:] if c.state is State.EXITED]
        if not ended and attempts and attempts[0].state is State.EXITED and _waits(worker, container):
            ended = attempts[:1]
        if not ended:
            raise KubeletError(400, f'previous terminated container "{container}" in pod "{name}" not found')
        return ended[0]
    started = [c for c in attempts if c.state in (State.RUNNING, State.EXITED)]
    if started:
        return started[0]
    reason = _waits(worker, container)
    if not reason:
        raise KubeletError(400, f'container "{container}" in pod "{name}" is not available')
    plain = {"ErrImagePull": "image can't be pulled", "ImagePullBackOff": "trying and failing to pull image"}
    raise KubeletError(400, f'container "{container}" in pod "{name}" is waiting to start: {plain.get(reason, reason)}')


def _waits(worker: PodWorker, container: str) -> str:
    for key in ("containerStatuses", "initContainerStatuses", "ephemeralContainerStatuses"):
        for status in worker.status.get(key) or ():
            if status["name"] == container:
                return str((status["state"].get("waiting") or {}).get("reason", ""))
    return ""


def _stats_routes(app: FastAPI, agent: Agent, stats: StatsProvider, started: float) -> None:
    @app.get("/stats/summary")
    async def show_summary() -> Response:
        sample, pods = await stats.sample(), [worker.pod for worker in agent.fleet.workers.values()]
        uses = await agent.meter.look(pods)
        volumes = {pod.uid: volume_stats(pod, uses) for pod in pods}
        workers, root = list(agent.fleet.workers.values()), agent.settings.cgroup_root
        networks = await asyncio.to_thread(pod_network_stats, sample, workers, agent.cgroups, root)
        networks[""] = read_network_stats(os.getpid())
        return JSONResponse(summary(sample, agent.settings.hostname, started, volumes, networks))

    @app.get("/metrics/resource")
    async def resource() -> Response:
        return Response(resource_metrics(await stats.sample()), media_type=metrics.CONTENT_TYPE)

    @app.get("/metrics/cadvisor")
    async def cadvisor() -> Response:
        sample, workers, root = await stats.sample(), list(agent.fleet.workers.values()), agent.settings.cgroup_root
        text = await asyncio.to_thread(cadvisor_metrics, sample, workers, agent.cgroups, root, agent.machine)
        return Response(text, media_type=metrics.CONTENT_TYPE)

    @app.get("/metrics/slis")
    async def health() -> Response:
        return Response(sli_metrics.exposition(), media_type=metrics.CONTENT_TYPE)

    @app.get("/metrics/probes")
    async def probes() -> Response:
        names = ("probe_type", "result", "container", "pod", "namespace", "pod_uid")
        rows = [(labelled(names, values), count) for values, count in sorted(agent.prober.totals())]
        family = Family("prober_probe_total", "counter", "Probes of running containers, by result", rows)
        return Response(family.text(), media_type=metrics.CONTENT_TYPE)

    @app.get("/metrics")
    async def process() -> Response:
        workers = list(agent.fleet.workers.values())
        uses = await agent.meter.look([worker.pod for worker in workers], claims_only=True)
        state = await asyncio.to_thread(gauges, agent, workers, uses)
        return Response(metrics.exposition() + state.encode(), media_type=metrics.CONTENT_TYPE)
