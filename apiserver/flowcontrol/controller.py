"""Background tasks of flow control: lending seats, the Dangling condition, and restoring mandatory objects."""

import asyncio
import copy
import logging
from collections.abc import Iterator
from functools import partial

from apimachinery import Obj
from apimachinery.errors import StatusError, tolerate
from apiserver.flowcontrol.configuration import AUTOUPDATE, Configuration, info
from apiserver.interfaces import Objects
from apiserver.registry.metadata import with_changed_condition
from component_base.clock import Clock
from kinds import write_strategy
from kinds.flowcontrol.priorities import MANDATORY, built_in

log = logging.getLogger(__name__)

LEND_SECONDS = 10.0
RESYNC_SECONDS = 60.0
RETRY_SECONDS = 1.0


def with_condition(obj: Obj, dangling: bool, now: float) -> Obj | None:
    """Returns the FlowSchema with its Dangling condition updated, or None if it is up to date."""
    level = obj["spec"]["priorityLevelConfiguration"]["name"]
    status, reason, end = (
        ("True", "NotFound", "but there is no such object") if dangling else ("False", "Found", "and it exists")
    )
    message = f'This FlowSchema references the PriorityLevelConfiguration object named "{level}" {end}'
    return with_changed_condition(
        obj, {"type": "Dangling", "status": status, "reason": reason, "message": message}, now
    )


class ApfController:
    def __init__(self, objects: Objects, configuration: Configuration, clock: Clock) -> None:
        self._objects = objects
        self._configuration = configuration
        self._clock = clock
        self._changed = asyncio.Event()
        configuration.listeners.append(self._changed.set)

    async def lend(self) -> None:
        """Periodically rebalances seats between priority levels. Runs forever."""
        while True:
            await self._clock.sleep(LEND_SECONDS)
            self._configuration.rebalance()

    async def upkeep(self) -> None:
        """Reconciles the bootstrap APF objects forever; only once a minute, as upstream, so mixed versions do not
        fight.
        """
        while True:
            await self._clock.sleep(RESYNC_SECONDS)
            try:
                await reconcile_bootstrap_objects(self._objects)
            except StatusError as error:
                log.warning("failed to reconcile bootstrap APF objects: %s; retrying", error)

    async def keep(self) -> None:
        """Updates Dangling conditions and recreates deleted mandatory objects on every change. Runs forever."""
        while True:
            self._changed.clear()
            try:
                for plural, obj in bootstrap_objects():
                    if obj["metadata"]["name"] in MANDATORY:
                        await self._objects.ensure(info(plural), obj)
                await self._conditions()
            except StatusError as error:
                log.warning("failed to sync APF objects: %s; retrying", error)
                await self._clock.sleep(RETRY_SECONDS)
                continue
            await self._changed.wait()

    async def _conditions(self) -> None:
        for name, dangling in self._configuration.dangling().items():
            obj = self._objects.get(info("flowschemas"), "", name)
            judged = partial(with_condition, dangling=dangling, now=self._clock.now())
            if obj is None or judged(obj) is None:
                continue
            with tolerate(404):
                await self._objects.update_raw(info("flowschemas"), "", name, judged)


_WORDS = {
    **dict.fromkeys(("1", "t", "T", "true", "TRUE", "True"), True),
    **dict.fromkeys(("0", "f", "F", "false", "FALSE", "False"), False),
}


def bootstrap_objects() -> Iterator[tuple[str, Obj]]:
    """Yields (plural, defaulted object) for each built-in PriorityLevelConfiguration and FlowSchema."""
    for kind in ("PriorityLevelConfiguration", "FlowSchema"):
        plural = f"{kind.lower()}s"
        for obj in built_in(kind).values():
            write_strategy.apply_defaults(info(plural), obj)
            yield plural, obj


def revised(present: Obj, wanted: Obj) -> Obj | None:
    """The stored object with its spec restored; None if nothing has to change."""
    metadata = present["metadata"]
    says = _annotation(present)
    updates = metadata["name"] in MANDATORY or (says if says is not None else metadata.get("generation") == 1)
    spec = _kept(present["spec"], wanted["spec"]) if updates else present["spec"]
    if says is updates and spec == present["spec"]:
        return None
    annotations = dict(metadata.get("annotations") or {})
    if says is not updates:
        annotations[AUTOUPDATE] = "true" if updates else "false"
    return {**present, "metadata": {**metadata, "annotations": annotations}, "spec": copy.deepcopy(spec)}


def _kept(present: Obj, wanted: Obj) -> Obj:
    """The exempt level with the administrator's shares: all other fields are restored."""
    if wanted.get("type") != "Exempt" or not present.get("exempt"):
        return wanted
    return {**wanted, "exempt": present["exempt"]}


def is_obsolete(present: Obj, names: set[str]) -> bool:
    return present["metadata"]["name"] not in names and _annotation(present) is True


def _annotation(obj: Obj) -> bool | None:
    return _WORDS.get((obj["metadata"].get("annotations") or {}).get(AUTOUPDATE, ""))


async def reconcile_bootstrap_objects(objects: Objects) -> None:
    """Creates, restores or deletes the built-in APF objects. Concurrent changes wait for the next pass. Raises
    StatusError.
    """
    names: dict[str, set[str]] = {}
    for plural, wanted in bootstrap_objects():
        name = wanted["metadata"]["name"]
        names.setdefault(plural, set()).add(name)
        present = objects.get(info(plural), "", name)
        with tolerate("AlreadyExists", "NotFound"):
            if present is None:
                await objects.create(info(plural), wanted)
            elif revised(present, wanted) is not None:
                await objects.update(info(plural), "", name, partial(revised, wanted=wanted))
    for plural, known in names.items():
        for obj in objects.list(info(plural)):
            if is_obsolete(obj, known):
                await objects.delete(info(plural), "", obj["metadata"]["name"])
