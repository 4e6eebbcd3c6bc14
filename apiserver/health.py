"""The named health checks behind /healthz, /livez and /readyz."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, field
from functools import partial

from apimachinery import fields
from apiserver.request.exchange import TEXT, HttpExchange
from component_base import sli_metrics

log = logging.getLogger(__name__)

HEALTH_ENDPOINTS = ("healthz", "livez", "readyz")
#: Returns "" if healthy, otherwise an error message.
Check = Callable[[], Awaitable[str]]
#: A check's result during startup. It is not an error: clients poll it to learn when the server is ready.
UNFINISHED = "not finished"


@dataclass(slots=True)
class ApiserverHealth:
    """The health checks by name. `ready_only` checks apply only to /readyz; `not_live` checks are left
    out of /livez.
    """

    checks: dict[str, Check] = field(default_factory=dict)
    ready_only: set[str] = field(default_factory=set)
    not_live: set[str] = field(default_factory=set)

    async def __call__(self, exchange: HttpExchange) -> bool:
        """Serves `/readyz` and the like, whole or for one check by name; returns whether the path was one of these."""
        endpoint, _, name = exchange.path.strip("/").partition("/")
        if endpoint not in HEALTH_ENDPOINTS:
            return False
        if not name:
            healthy, text = await self.report(
                endpoint, {value for key, value in exchange.query_pairs if key == "exclude"}
            )
            body = text if "verbose" in exchange.query or not healthy else "ok"
        elif name in self.checks:
            failure = await self._run_check(endpoint, name)
            healthy = not failure
            body = f"internal server error: {failure}\n" if failure else "ok"
        else:
            await exchange.respond_not_found()
            return True
        await exchange.respond(200 if healthy else 500, body.encode(), TEXT, [(b"x-content-type-options", b"nosniff")])
        return True

    async def _run_check(self, endpoint: str, name: str) -> str:
        failure = await self.checks[name]()
        sli_metrics.record_health_check(endpoint, name, not failure)
        return failure

    async def report(self, endpoint: str, excluded: set[str]) -> tuple[bool, str]:
        """Runs an endpoint's checks and returns (healthy, verbose output). The output is public, so causes are only
        logged.
        """
        lines = []
        healthy = True
        unknown = set(excluded)
        for name in self.checks:
            if (endpoint != "readyz" and name in self.ready_only) or (endpoint == "livez" and name in self.not_live):
                continue
            if name in excluded:
                lines.append(f"[+]{name} excluded: ok")
                unknown.discard(name)
                continue
            failure = await self._run_check(endpoint, name)
            healthy = healthy and not failure
            if failure:
                level = logging.INFO if failure == UNFINISHED else logging.WARNING
                log.log(level, "%s check %s failed: %s", endpoint, name, failure)
            lines.append(f"[-]{name} failed: reason withheld" if failure else f"[+]{name} ok")
        if unknown:
            names = ", ".join(fields.quote(name) for name in sorted(unknown))
            lines.append(f"warn: some health checks cannot be excluded: no matches for {names}")
        lines.append(f"{endpoint} check {'passed' if healthy else 'failed'}")
        return healthy, "\n".join(lines) + "\n"


async def ping() -> str:
    return ""


_REFLECTOR_TASK = "watch etcd"
_LEASE_TASK = "renew the identity Lease"
#: Background tasks: name of the check -> name of the task.
TASKS = {
    "start-apiserver-admission-initializer": _REFLECTOR_TASK,
    "generic-apiserver-start-informers": _REFLECTOR_TASK,
    "priority-and-fairness-config-consumer": "lend seats",
    "start-apiextensions-informers": _REFLECTOR_TASK,
    "start-apiextensions-controllers": "reconcile CRDs",
    "crd-informer-synced": _REFLECTOR_TASK,
    "start-system-namespaces-controller": "resync bootstrap objects",
    "start-kube-apiserver-identity-lease-controller": _LEASE_TASK,
    "start-kube-apiserver-identity-lease-garbage-collector": _LEASE_TASK,
    "start-legacy-token-tracking-controller": _LEASE_TASK,
    "storage-readiness": _REFLECTOR_TASK,
    "start-kube-aggregator-informers": _REFLECTOR_TASK,
    "apiservice-status-local-available-controller": "check APIService availability",
    "apiservice-status-remote-available-controller": "check APIService availability",
    "apiservice-registration-controller": _REFLECTOR_TASK,
    "apiservice-discovery-controller": "read the discovery of APIServices",
    "kube-apiserver-autoregistration": "register local APIServices",
}
#: Steps that run once during the start.
OBJECTS, ADDRESSES, SERVICE, REGISTERED = "objects", "addresses", "service", "registered"
STEPS = {
    "poststarthook/rbac/bootstrap-roles": OBJECTS,
    "poststarthook/scheduling/bootstrap-system-priority-classes": OBJECTS,
    "poststarthook/priority-and-fairness-config-producer": OBJECTS,
    "poststarthook/start-cluster-authentication-info-controller": OBJECTS,
    "poststarthook/start-service-ip-repair-controllers": ADDRESSES,
    "poststarthook/bootstrap-controller": SERVICE,
    "poststarthook/start-kubernetes-service-cidr-controller": SERVICE,
    "autoregister-completion": REGISTERED,
}
#: With several workers, only the first one runs these; the others do not list them.
FIRST_WORKER_STEPS = frozenset((SERVICE, REGISTERED))


class PostStartHooks:
    """Provides upstream's `poststarthook/*` health checks, backed by startup steps and background tasks."""

    def __init__(self, registered: asyncio.Event, openapi: Check) -> None:
        """Creates one event in `steps` for each apiserver startup step. The caller sets it when that step finishes."""
        self.steps = {OBJECTS: asyncio.Event(), ADDRESSES: asyncio.Event(), SERVICE: asyncio.Event()}
        self.steps[REGISTERED] = registered
        self._openapi = openapi

    def checks(self, running: Iterable[asyncio.Task[None]], is_first: bool) -> dict[str, Check]:
        tasks = {task.get_name(): task for task in running}
        checks: dict[str, Check] = {
            f"poststarthook/{hook}": partial(_check_task_running, tasks[name])
            for hook, name in TASKS.items()
            if name in tasks
        }
        for hook, step in STEPS.items():
            if is_first or step not in FIRST_WORKER_STEPS:
                checks[hook] = partial(_check_step_done, self.steps[step])
        checks["poststarthook/apiservice-openapi-controller"] = self._openapi
        checks["poststarthook/apiservice-openapiv3-controller"] = self._openapi
        return checks


async def _check_step_done(step: asyncio.Event) -> str:
    return "" if step.is_set() else UNFINISHED


async def _check_task_running(task: asyncio.Task[None]) -> str:
    return f"the task to {task.get_name()} has ended" if task.done() else ""


async def check_log() -> str:
    for handler in logging.getLogger().handlers:
        try:
            handler.flush()
        except (OSError, ValueError) as error:
            return f"the log cannot be written: {error}"
    return ""
