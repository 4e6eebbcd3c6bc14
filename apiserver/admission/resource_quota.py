"""The ResourceQuota plugin: charges an object's usage to its namespace's quotas before it is stored.

Also denies configured `limitedResources` that no quota covers. Each quota's status is updated by compare-and-swap, so
concurrent requests cannot overcommit it. If a request fails later, its charge remains until the quota controller
recalculates usage, as in upstream.
"""

import asyncio
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from functools import partial

from msgspec import to_builtins

from apimachinery import Obj
from apimachinery.errors import StatusError
from apiserver.admission.chain import CORE, Plugin, PluginDependencies, admission_denied
from apiserver.interfaces import AdmissionRequest, Operation
from component_base.tasks import spawn
from kinds.core import quota
from kinds.podspec.resources import ResourceList, amounts
from kinds.resources import require
from serving.config_file import StrictConfig, decode

QUOTAS, PODS = require("v1", "resourcequotas"), require("v1", "pods")
DEVICE_CLASSES = require("resource.k8s.io/v1", "deviceclasses")
ON_UPDATE = frozenset({(CORE, "services"), quota.CLAIMS})
Change = Callable[[Obj], Obj]


class LimitedScope(StrictConfig, frozen=True):
    scopeName: str
    operator: str = ""
    values: tuple[str, ...] = ()


class LimitedResource(StrictConfig, frozen=True):
    """A resource that may be consumed only under a quota, matched by name substring (`matchContains`) or by scope."""

    resource: str
    apiGroup: str = ""
    matchContains: tuple[str, ...] = ()
    matchScopes: tuple[LimitedScope, ...] = ()


class ResourceQuotaConfiguration(StrictConfig, frozen=True):
    apiVersion: str
    kind: str
    limitedResources: tuple[LimitedResource, ...] = ()


class ResourceQuota(Plugin):
    told_by = (CORE, "resourcequotas")
    subresources = None

    def __init__(self, parts: PluginDependencies) -> None:
        super().__init__(parts)
        self._limited: Counter[str] = Counter()
        self._demands: Sequence[LimitedResource] = ()
        #: Keyed by (namespace, name) of a quota being written: the changes for its next write, with their futures.
        self._waiting: dict[tuple[str, str], dict[Change, asyncio.Future[None]]] = {}
        self._objects.on_change(QUOTAS, self._count)

    def configure(self, data: bytes) -> None:
        """Takes a ResourceQuotaConfiguration. Raises ValueError."""
        self._demands = decode(data, "ResourceQuotaConfiguration", ("v1",), ResourceQuotaConfiguration).limitedResources

    def _count(self, old: Obj | None, new: Obj | None) -> None:
        """Tracks which namespaces have quotas, so that requests in other namespaces skip the check."""
        for obj, step in ((old, -1), (new, 1)):
            if obj is not None:
                namespace = obj["metadata"]["namespace"]
                self._limited[namespace] += step
                if not self._limited[namespace]:
                    del self._limited[namespace]

    async def validate(self, request: AdmissionRequest) -> None:
        if not (request.namespace and (self._demands or self._limited[request.namespace]) and _is_charged(request)):
            return
        around = quota.EMPTY_CONTEXT
        if (request.info.group, request.info.plural) == quota.DEVICE_CLAIMS:
            pod = partial(self._objects.get, PODS, request.namespace)
            claims = partial(self._objects.list, request.info, request.namespace)
            around = quota.ResourceClaimContext(self._objects.list(DEVICE_CLASSES), pod, claims)
        charge = QuotaCharge(request, self._clock.now(), around)
        stored = self._objects.list(QUOTAS, request.namespace)
        parts = [(one, part) for one in stored if (part := charge.part_of(one))]
        charge.demand(self._demands, stored)
        for one, part in parts:
            charge.check(one, part)
        for number, (one, part) in enumerate(() if request.dry_run else parts):
            try:
                await self._add(one, part, 1, charge)
            except StatusError:
                for taken, its_part in parts[:number]:
                    await self._add(taken, its_part, -1)
                raise

    async def _add(self, stored: Obj, part: ResourceList, sign: int, charge: "QuotaCharge | None" = None) -> None:
        def change(current: Obj) -> Obj:
            if charge is not None:
                charge.check(current, part)
            status = dict(current.get("status") or {})
            used = dict(status.get("used") or {})
            now = amounts(used)
            for key, amount in part.items():
                used[key] = str(max(now.get(key, quota.ZERO) + amount * sign, quota.ZERO))
            return {**current, "status": {**status, "used": used}}

        key = stored["metadata"]["namespace"], stored["metadata"]["name"]
        if key not in self._waiting:  # a separate task, so that one request's timeout does not cancel the batch
            spawn(self._write_waiting(key), "charge a quota")
        await self._waiting.setdefault(key, {}).setdefault(change, asyncio.get_running_loop().create_future())

    async def _write_waiting(self, key: tuple[str, str]) -> None:
        """Batches all pending charges into one write. Concurrent writes would conflict; serial ones each
        wait for disk.
        """
        failures: dict[Change, Exception] = {}

        def change_all(current: Obj) -> Obj:
            failures.clear()  # from an attempt on an older version
            for change, future in batch.items():
                try:
                    current = current if future.cancelled() else change(current)
                except StatusError as error:
                    failures[change] = error
            return current

        while batch := self._waiting.pop(key):
            self._waiting[key] = {}
            try:
                await self._objects.update_raw(QUOTAS, *key, change_all)
            except Exception as error:  # noqa: BLE001 - fail the whole batch: a retry could charge twice
                is_deleted = isinstance(error, StatusError) and error.code == 404  # so it limits nothing
                failures = {} if is_deleted else dict.fromkeys(batch, error)
            for change, future in batch.items():
                if not future.cancelled():
                    future.set_exception(failures[change]) if change in failures else future.set_result(None)


class QuotaCharge:
    """The quota usage that one request adds, and the checks of it against a quota."""

    def __init__(self, request: AdmissionRequest, now: float, around: quota.ResourceClaimContext) -> None:
        self._request = request
        self._kind = (request.info.group, request.info.plural)
        self._new = quota.usage(*self._kind, request.new, now, around)
        self._old = quota.usage(*self._kind, request.old, now) if request.old is not None else {}

    def part_of(self, stored: Obj) -> ResourceList:
        """The part of the charge that this quota counts. Raises StatusError 403 if the pod lacks a request or limit
        that the quota demands, or if the present usage is unknown.
        """
        status = stored.get("status") or {}
        limits = status.get("hard") or {}  # a new quota limits nothing until its controller has counted
        if not quota.covers(stored, limits, *self._kind, self._request.new):
            return {}
        name = stored["metadata"]["name"]
        hard = [key for key in limits if quota.concerns(*self._kind, key)]
        if self._kind == (CORE, "pods"):
            lacking = quota.missing_resources(hard, self._request.new)
            if lacking:
                raise admission_denied(self._request, f"failed quota: {name}: must specify {lacking}")
        if any(key not in (status.get("used") or {}) for key in hard):
            raise admission_denied(
                self._request, f"status unknown for quota: {name}, resources: {','.join(sorted(hard))}"
            )
        counted_before = self._request.old is not None and quota.covers(stored, limits, *self._kind, self._request.old)
        before = self._old if counted_before else {}
        added = {key: self._new.get(key, quota.ZERO) - before.get(key, quota.ZERO) for key in hard}
        return {key: amount for key, amount in added.items() if amount > quota.ZERO}

    def demand(self, limited: Iterable[LimitedResource], quotas: Sequence[Obj]) -> None:
        """Enforces `limitedResources`: raises StatusError 403 if usage grows and no quota covers it."""
        kind, new = self._kind, self._request.new
        own = [one for one in limited if (one.apiGroup, one.resource) == kind]
        if not own or all(amount <= self._old.get(key, quota.ZERO) for key, amount in self._new.items()):
            return
        hard = [(one, (one.get("status") or {}).get("hard") or {}) for one in quotas]
        covered = {key for one, limits in hard if quota.covers(one, limits, *kind, new) for key in limits}
        used = {key for key, amount in self._new.items() if amount > quota.ZERO} - covered
        if missing := sorted(key for key in used if any(part in key for one in own for part in one.matchContains)):
            raise admission_denied(self._request, f"insufficient quota to consume: {','.join(missing)}")
        there = {scope["scopeName"] for one in quotas for scope in quota.matching(*kind, quota.scopes(one), new)}
        wanted = [scope for one in own for scope in quota.matching(*kind, to_builtins(one.matchScopes), new)]
        if lacking := [scope for scope in wanted if scope["scopeName"] not in there]:
            shown = [f"{{{one['scopeName']} {one['operator']} [{' '.join(one['values'])}]}}" for one in lacking]
            raise admission_denied(self._request, f"insufficient quota to match these scopes: [{' '.join(shown)}]")

    def check(self, stored: Obj, part: ResourceList) -> None:
        """Raises StatusError 403 if the quota would be exceeded. Drivers' status updates are charged but
        never denied.
        """
        if self._request.subresource == "status":
            return
        status = stored.get("status") or {}
        hard, used = amounts(status.get("hard")), amounts(status.get("used"))
        exceeded = sorted(key for key in part if key in hard and used.get(key, quota.ZERO) + part[key] > hard[key])
        if exceeded:
            shown = [",".join(f"{key}={each.get(key, quota.ZERO)}" for key in exceeded) for each in (part, used, hard)]
            raise admission_denied(
                self._request,
                f"exceeded quota: {stored['metadata']['name']}, requested: {shown[0]}, used: {shown[1]}, "
                f"limited: {shown[2]}",
            )


def _is_charged(request: AdmissionRequest) -> bool:
    kind = (request.info.group, request.info.plural)
    if request.operation is Operation.CREATE:
        return not request.subresource
    if kind == (CORE, "pods"):
        ends = [((obj or {}).get("spec") or {}).get("activeDeadlineSeconds") for obj in (request.new, request.old)]
        changes_scope = (ends[0] is None) is not (ends[1] is None)
        return request.subresource == "resize" or (not request.subresource and changes_scope)
    if kind == quota.CLAIMS and request.subresource == "status":
        return not quota.has_same_usage(request.old or {}, request.obj or {})
    return not request.subresource and kind in ON_UPDATE
