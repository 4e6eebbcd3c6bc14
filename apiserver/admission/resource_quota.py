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
from contracts import class_aliases
from kinds.core import quota
from kinds.core.persistent_volume import storage_class_of
from kinds.podspec.resources import ResourceList, parse_resource_list
from kinds.resources import require
from serving.config_file import StrictConfig, decode

QUOTAS, PODS = require("v1", "resourcequotas"), require("v1", "pods")
DEVICE_CLASSES = require("resource.k8s.io/v1", "deviceclasses")
STORAGE_CLASSES = require("storage.k8s.io/v1", "storageclasses")
CHARGED_ON_UPDATE = frozenset({(CORE, "services"), quota.PVCS})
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
    configured_by = (CORE, "resourcequotas")
    subresources = None

    def __init__(self, dependencies: PluginDependencies) -> None:
        super().__init__(dependencies)
        self._quota_counts: Counter[str] = Counter()
        self._limited_resources: Sequence[LimitedResource] = ()
        #: Keyed by (namespace, name) of a quota being written: the changes for its next write, with their futures.
        self._pending_charges: dict[tuple[str, str], dict[Change, asyncio.Future[None]]] = {}
        self._objects.on_change(QUOTAS, self._on_quota_change)

    def configure(self, data: bytes) -> None:
        """Loads `limitedResources` from a ResourceQuotaConfiguration. Raises ValueError if it is invalid."""
        self._limited_resources = decode(
            data, "ResourceQuotaConfiguration", ("v1",), ResourceQuotaConfiguration
        ).limitedResources

    def _on_quota_change(self, old: Obj | None, new: Obj | None) -> None:
        """Tracks which namespaces have quotas, so that requests in other namespaces skip the check."""
        for obj, step in ((old, -1), (new, 1)):
            if obj is not None:
                namespace = obj["metadata"]["namespace"]
                self._quota_counts[namespace] += step
                if not self._quota_counts[namespace]:
                    del self._quota_counts[namespace]

    async def validate(self, request: AdmissionRequest) -> None:
        if not (
            request.namespace
            and (self._limited_resources or self._quota_counts[request.namespace])
            and _is_charged(request)
        ):
            return
        claim_context = quota.EMPTY_CONTEXT
        if (request.info.group, request.info.plural) == quota.RESOURCE_CLAIMS:
            pod = partial(self._objects.get, PODS, request.namespace)
            claims = partial(self._objects.list, request.info, request.namespace)
            claim_context = quota.ResourceClaimContext(self._objects.list(DEVICE_CLASSES), pod, claims)
        charge = QuotaCharge(request, self._clock.now(), claim_context)
        quotas = self._objects.list(QUOTAS, request.namespace)
        if (request.info.group, request.info.plural) == quota.PVCS and request.old is None:
            self._check_class_alias(request, quotas)
        deltas = [(quota_obj, delta) for quota_obj in quotas if (delta := charge.delta_for(quota_obj))]
        charge.check_limited_resources(self._limited_resources, quotas)
        for quota_obj, delta in deltas:
            charge.check(quota_obj, delta)
        for index, (quota_obj, delta) in enumerate(() if request.dry_run else deltas):
            try:
                await self._update_usage(quota_obj, delta, 1, charge)
            except StatusError:
                for charged_quota, charged_delta in deltas[:index]:
                    await self._update_usage(charged_quota, charged_delta, -1)
                raise

    def _check_class_alias(self, request: AdmissionRequest, quotas: Iterable[Obj]) -> None:
        """Denies a PVC that would avoid the quota for a StorageClass by using its alias."""
        name = storage_class_of(request.new)
        keys = (key for quota_obj in quotas for key in (quota_obj.get("spec") or {}).get("hard") or ())
        limited = {key.partition(".storageclass.")[0] for key in keys if ".storageclass." in key}
        if not name or not limited or name in limited:
            return
        target = class_aliases.resolve(name, self._objects.list(STORAGE_CLASSES))
        if target is not None and (real_name := target["metadata"]["name"]) in limited:
            message = f"StorageClass {name} is an alias of {real_name}, which has a quota in this namespace"
            raise admission_denied(request, f"{message}; use {real_name}, or add a quota for {name}")

    async def _update_usage(
        self, quota_obj: Obj, delta: ResourceList, sign: int, charge: "QuotaCharge | None" = None
    ) -> None:
        def change(current: Obj) -> Obj:
            if charge is not None:
                charge.check(current, delta)
            status = dict(current.get("status") or {})
            used = dict(status.get("used") or {})
            current_usage = parse_resource_list(used)
            for key, amount in delta.items():
                used[key] = str(max(current_usage.get(key, quota.ZERO) + amount * sign, quota.ZERO))
            return {**current, "status": {**status, "used": used}}

        key = quota_obj["metadata"]["namespace"], quota_obj["metadata"]["name"]
        if key not in self._pending_charges:  # a separate task, so that one request's timeout does not cancel the batch
            spawn(self._flush_charges(key), "charge a quota")
        await self._pending_charges.setdefault(key, {}).setdefault(change, asyncio.get_running_loop().create_future())

    async def _flush_charges(self, key: tuple[str, str]) -> None:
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

        while batch := self._pending_charges.pop(key):
            self._pending_charges[key] = {}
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

    def __init__(self, request: AdmissionRequest, now: float, claim_context: quota.ResourceClaimContext) -> None:
        self._request = request
        self._kind = (request.info.group, request.info.plural)
        self._new = quota.usage(*self._kind, request.new, now, claim_context)
        self._old = quota.usage(*self._kind, request.old, now) if request.old is not None else {}

    def delta_for(self, quota_obj: Obj) -> ResourceList:
        """Returns the usage that the request adds to the resources that a ResourceQuota limits.

        Raises StatusError 403 if a pod lacks a request or limit that the quota requires, or if the current usage is
        unknown.
        """
        status = quota_obj.get("status") or {}
        limits = status.get("hard") or {}  # a new quota limits nothing until its controller has counted
        if not quota.quota_matches(quota_obj, limits, *self._kind, self._request.new):
            return {}
        name = quota_obj["metadata"]["name"]
        hard = [key for key in limits if quota.matches_resource_name(*self._kind, key)]
        if self._kind == (CORE, "pods"):
            missing_names = quota.missing_resources(hard, self._request.new)
            if missing_names:
                raise admission_denied(self._request, f"failed quota: {name}: must specify {missing_names}")
        if any(key not in (status.get("used") or {}) for key in hard):
            raise admission_denied(
                self._request, f"status unknown for quota: {name}, resources: {','.join(sorted(hard))}"
            )
        counted_before = self._request.old is not None and quota.quota_matches(
            quota_obj, limits, *self._kind, self._request.old
        )
        before = self._old if counted_before else {}
        added = {key: self._new.get(key, quota.ZERO) - before.get(key, quota.ZERO) for key in hard}
        return {key: amount for key, amount in added.items() if amount > quota.ZERO}

    def check_limited_resources(self, limited: Iterable[LimitedResource], quotas: Sequence[Obj]) -> None:
        """Enforces `limitedResources`: raises StatusError 403 if usage grows and no quota covers it."""
        kind = self._kind
        new = self._request.new
        applicable = [entry for entry in limited if (entry.apiGroup, entry.resource) == kind]
        if not applicable or all(amount <= self._old.get(key, quota.ZERO) for key, amount in self._new.items()):
            return
        hard = [(entry, (entry.get("status") or {}).get("hard") or {}) for entry in quotas]
        covered = {key for entry, limits in hard if quota.quota_matches(entry, limits, *kind, new) for key in limits}
        used = {key for key, amount in self._new.items() if amount > quota.ZERO} - covered
        if missing := sorted(
            key for key in used if any(substring in key for entry in applicable for substring in entry.matchContains)
        ):
            raise admission_denied(self._request, f"insufficient quota to consume: {','.join(missing)}")
        covered_scopes = {
            scope["scopeName"]
            for entry in quotas
            for scope in quota.matching_scopes(*kind, quota.scope_selectors(entry), new)
        }
        required_scopes = [
            scope for entry in applicable for scope in quota.matching_scopes(*kind, to_builtins(entry.matchScopes), new)
        ]
        if missing_scopes := [scope for scope in required_scopes if scope["scopeName"] not in covered_scopes]:
            formatted = [
                f"{{{entry['scopeName']} {entry['operator']} [{' '.join(entry['values'])}]}}"
                for entry in missing_scopes
            ]
            raise admission_denied(self._request, f"insufficient quota to match these scopes: [{' '.join(formatted)}]")

    def check(self, quota_obj: Obj, delta: ResourceList) -> None:
        """Raises StatusError 403 if adding the usage `delta` would exceed a ResourceQuota.

        Status updates, such as those of drivers, are charged but not denied. An addition to upstream: they are denied
        for a Pending PVC, whose provisioner thereby asks whether it may round the request up.
        """
        if self._request.subresource == "status" and (self._request.new.get("status") or {}).get("phase") != "Pending":
            return
        status = quota_obj.get("status") or {}
        hard = parse_resource_list(status.get("hard"))
        used = parse_resource_list(status.get("used"))
        exceeded = sorted(key for key in delta if key in hard and used.get(key, quota.ZERO) + delta[key] > hard[key])
        if exceeded:
            formatted = [
                ",".join(f"{key}={resources.get(key, quota.ZERO)}" for key in exceeded)
                for resources in (delta, used, hard)
            ]
            raise admission_denied(
                self._request,
                f"exceeded quota: {quota_obj['metadata']['name']}, requested: {formatted[0]}, used: {formatted[1]}, "
                f"limited: {formatted[2]}",
            )


def _is_charged(request: AdmissionRequest) -> bool:
    kind = (request.info.group, request.info.plural)
    if request.operation is Operation.CREATE:
        return not request.subresource
    if kind == (CORE, "pods"):
        deadlines = [((obj or {}).get("spec") or {}).get("activeDeadlineSeconds") for obj in (request.new, request.old)]
        changes_scope = (deadlines[0] is None) is not (deadlines[1] is None)
        return request.subresource == "resize" or (not request.subresource and changes_scope)
    if kind == quota.PVCS and request.subresource == "status":
        return not quota.has_same_pvc_usage(request.old or {}, request.obj or {})
    return not request.subresource and kind in CHARGED_ON_UPDATE
