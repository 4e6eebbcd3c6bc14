"""Background tasks of flow control: lending seats, the Dangling condition, and restoring mandatory objects."""

import asyncio
import copy
import logging
from collections.abc import Iterator
from functools import partial

from apimachinery import Obj
from apimachinery.errors import StatusError, tolerate
from apiserver.flowcontrol.configuration import AUTOUPDATE, ApfConfiguration, flowcontrol_resource
from apiserver.interfaces import InternalObjectClient
from apiserver.registry.metadata import with_changed_condition
from component_base.clock import Clock
from kinds import write_strategy
from kinds.flowcontrol.priorities import MANDATORY, built_in_flowcontrol_objects

log = logging.getLogger(__name__)

REBALANCE_SECONDS = 10.0
RESYNC_SECONDS = 60.0
RETRY_SECONDS = 1.0


def with_dangling_condition(obj: Obj, dangling: bool, now: float) -> Obj | None:
    """Returns the FlowSchema with its Dangling condition updated, or None if it is up to date."""
    level = obj["spec"]["priorityLevelConfiguration"]["name"]
    status, reason, suffix = (
        ("True", "NotFound", "but there is no such object") if dangling else ("False", "Found", "and it exists")
    )
    message = f'This FlowSchema references the PriorityLevelConfiguration object named "{level}" {suffix}'
    return with_changed_condition(
        obj, {"type": "Dangling", "status": status, "reason": reason, "message": message}, now
    )


class ApfController:
    def __init__(self, objects: InternalObjectClient, configuration: ApfConfiguration, clock: Clock) -> None:
        self._objects = objects
        self._configuration = configuration
        self._clock = clock
        self._changed = asyncio.Event()
        configuration.listeners.append(self._changed.set)

    async def rebalance_loop(self) -> None:
        """Periodically rebalances seats between priority levels. Runs forever."""
        while True:
            await self._clock.sleep(REBALANCE_SECONDS)
            self._configuration.rebalance()

    async def resync_loop(self) -> None:
        """Reconciles the bootstrap APF objects forever; only once a minute, as upstream, so mixed versions do not
        fight.
        """
        while True:
            await self._clock.sleep(RESYNC_SECONDS)
            try:
                await reconcile_bootstrap_objects(self._objects)
            except StatusError as error:
                log.warning("failed to reconcile bootstrap APF objects: %s; retrying", error)

    async def sync_loop(self) -> None:
        """Updates Dangling conditions and recreates deleted mandatory objects on every change. Runs forever."""
        while True:
            self._changed.clear()
            try:
                for plural, obj in bootstrap_objects():
                    if obj["metadata"]["name"] in MANDATORY:
                        await self._objects.ensure(flowcontrol_resource(plural), obj)
                await self._update_conditions()
            except StatusError as error:
                log.warning("failed to sync APF objects: %s; retrying", error)
                await self._clock.sleep(RETRY_SECONDS)
                continue
            await self._changed.wait()

    async def _update_conditions(self) -> None:
        for name, dangling in self._configuration.dangling().items():
            obj = self._objects.get(flowcontrol_resource("flowschemas"), "", name)
            update = partial(with_dangling_condition, dangling=dangling, now=self._clock.now())
            if obj is None or update(obj) is None:
                continue
            with tolerate(404):
                await self._objects.update_raw(flowcontrol_resource("flowschemas"), "", name, update)


_BOOLEANS = {
    **dict.fromkeys(("1", "t", "T", "true", "TRUE", "True"), True),
    **dict.fromkeys(("0", "f", "F", "false", "FALSE", "False"), False),
}


def bootstrap_objects() -> Iterator[tuple[str, Obj]]:
    """Yields (plural, defaulted object) for each built-in PriorityLevelConfiguration and FlowSchema."""
    for kind in ("PriorityLevelConfiguration", "FlowSchema"):
        plural = f"{kind.lower()}s"
        for obj in built_in_flowcontrol_objects(kind).values():
            write_strategy.apply_defaults(flowcontrol_resource(plural), obj)
            yield plural, obj


def with_restored_spec(existing: Obj, desired: Obj) -> Obj | None:
    """Returns a stored built-in FlowSchema or PriorityLevelConfiguration with its spec reset to that of `desired`.

    Returns None if no update is needed.
    """
    metadata = existing["metadata"]
    annotated = _autoupdate_annotation(existing)
    auto_update = metadata["name"] in MANDATORY or (
        annotated if annotated is not None else metadata.get("generation") == 1
    )
    spec = _preserve_exempt_settings(existing["spec"], desired["spec"]) if auto_update else existing["spec"]
    if annotated is auto_update and spec == existing["spec"]:
        return None
    annotations = dict(metadata.get("annotations") or {})
    if annotated is not auto_update:
        annotations[AUTOUPDATE] = "true" if auto_update else "false"
    return {**existing, "metadata": {**metadata, "annotations": annotations}, "spec": copy.deepcopy(spec)}


def _preserve_exempt_settings(existing: Obj, desired: Obj) -> Obj:
    """The exempt level with the administrator's shares: all other fields are restored."""
    if desired.get("type") != "Exempt" or not existing.get("exempt"):
        return desired
    return {**desired, "exempt": existing["exempt"]}


def is_obsolete_bootstrap_object(existing: Obj, names: set[str]) -> bool:
    return existing["metadata"]["name"] not in names and _autoupdate_annotation(existing) is True


def _autoupdate_annotation(obj: Obj) -> bool | None:
    return _BOOLEANS.get((obj["metadata"].get("annotations") or {}).get(AUTOUPDATE, ""))


async def reconcile_bootstrap_objects(objects: InternalObjectClient) -> None:
    """Creates, restores or deletes the built-in APF objects. Concurrent changes wait for the next pass. Raises
    StatusError.
    """
    names: dict[str, set[str]] = {}
    for plural, desired in bootstrap_objects():
        name = desired["metadata"]["name"]
        names.setdefault(plural, set()).add(name)
        existing = objects.get(flowcontrol_resource(plural), "", name)
        with tolerate("AlreadyExists", "NotFound"):
            if existing is None:
                await objects.create(flowcontrol_resource(plural), desired)
            elif with_restored_spec(existing, desired) is not None:
                await objects.update(
                    flowcontrol_resource(plural), "", name, partial(with_restored_spec, desired=desired)
                )
    for plural, known in names.items():
        for obj in objects.list(flowcontrol_resource(plural)):
            if is_obsolete_bootstrap_object(obj, known):
                await objects.delete(flowcontrol_resource(plural), "", obj["metadata"]["name"])
