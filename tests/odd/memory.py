"""The same services without a cluster: the apiserver's rules say what can be stored, and all informers, handlers and
decisions get it at once. That is a hundred times quicker, but nothing is written, and only one state is seen.
"""

from __future__ import annotations

import asyncio
import logging
import random
from collections.abc import AsyncIterator, Iterable, Iterator
from dataclasses import dataclass
from typing import Any
from unittest import mock

import msgspec

from apimachinery import Obj, timestamps
from apimachinery.decode import decode_typed
from apimachinery.resources import ResourceInfo
from apimachinery.schema import ObjectNode, type_of
from apimachinery.schema.nodes import DecodeError
from cluster_dns.client_acl import ClientACL
from cluster_dns.event_handlers import add_event_handlers
from cluster_dns.zone import Zone
from component_base.clock import Clock, SystemClock
from component_base.logs import TextFormatter
from component_base.rng import seeded
from controller_manager.catalog import ControllerManager
from controller_manager.options import flags
from kinds import validation, write_strategy
from kinds.resources import RESOURCES
from kube_proxy.nft import NftablesClient
from kube_proxy.rules.base import NetworkConfig
from kube_proxy.services import conntrack
from kube_proxy.services.proxier import Proxier
from kubeclient.controller_runner import Controller, ControllerRunner
from kubeclient.informer import Informer, InformerFactory
from kubeclient.rest import WatchEvent
from scheduler.service import SchedulerService
from simcluster.fake_nodes import new_node
from tests.odd import logs, values
from tests.odd.hunt import NAMESPACES
from tests.odd.objects import Odd
from tests.unit.scheduler.builders import RecordingCluster

TRIES = 12
#: Objects that are there at the same time.
TOGETHER = 40
#: With more than 512, the scheduler's columns are arrays.
NODES = 600


def stored(odd: Odd, now: float) -> Obj | None:
    """The object as the apiserver would store it, without the changes that it rejects."""
    for _ in range(TRIES):
        try:
            obj = decode_typed(odd.info, odd.object()).obj
        except DecodeError:
            errors = []
        else:
            meta = obj["metadata"]
            for name in ("resourceVersion", "deletionTimestamp", "deletionGracePeriodSeconds", "managedFields"):
                meta.pop(name, None)
            meta |= {"uid": f"uid-{odd.number}", "creationTimestamp": timestamps.format(now)}
            if odd.info.namespaced:
                meta["namespace"] = NAMESPACES[odd.number % len(NAMESPACES)]
            write_strategy.apply_defaults(odd.info, obj)
            write_strategy.prepare_create(odd.info, obj, now)
            if odd.info.kind == "Service":
                _allocate(obj["spec"], odd.number)
            if not (errors := validation.validate_create(odd.info, obj)):
                write_strategy.finalize_for_storage(odd.info, obj, is_new=True)
                return {"apiVersion": odd.info.api_version, "kind": odd.info.kind, **obj}
        if not odd.changes:
            return None
        odd = odd.without({str(error.path) for error in errors})
    return None


def _allocate(spec: Obj, number: int) -> None:
    """What a Service gets before it is validated."""
    if spec.get("type") != "ExternalName" and not spec.get("clusterIP"):
        spec["clusterIP"] = f"10.96.{number // 250 % 250}.{number % 250 + 1}"
        spec["clusterIPs"] = [spec["clusterIP"]]
    if spec.get("type") == "LoadBalancer" and spec.get("externalTrafficPolicy") == "Local":
        spec.setdefault("healthCheckNodePort", 30000 + number % 2000)


def status_of(info: ResourceInfo) -> ObjectNode | None:
    """The type of the kind's status, if that is written apart from the rest."""
    node = type_of(info.group, info.version, info.kind)
    known = node.fields.get("status") if isinstance(node, ObjectNode) and info.subresource("status") else None
    return known.node if known is not None and isinstance(known.node, ObjectNode) else None


def with_status(info: ResourceInfo, old: Obj, status: Any, now: float) -> Obj | None:
    """Another state of the object, or None if the apiserver rejects the status."""
    try:
        new = decode_typed(info, {**msgspec.json.decode(msgspec.json.encode(old)), "status": status}).obj
    except DecodeError:
        return None
    write_strategy.apply_defaults(info, new)
    for obj in (old, new):
        obj["metadata"]["resourceVersion"] = "1"
    write_strategy.prepare_subresource_update(info, "status", new, old, now)
    if validation.validate_subresource_update(info, "status", new, old):
        return None
    write_strategy.finalize_for_storage(info, new)
    return {**new, "apiVersion": info.api_version, "kind": info.kind}


class ErrorCollector(logging.Handler):
    def __init__(self) -> None:
        super().__init__(logging.WARNING)
        self.setFormatter(TextFormatter())
        self.lines: list[str] = []

    def emit(self, record: logging.LogRecord) -> None:
        self.lines.append(self.format(record))


class _Kernel(NftablesClient):
    async def apply(self, transaction: str) -> None:
        pass

    async def has_table(self, family: str, name: str) -> bool:
        return True


class Unasked(Exception): ...


class Nobody:
    """In the place of the apiserver."""

    def __getattr__(self, name: str) -> Any:
        raise Unasked


class Services:
    """All controllers, the scheduler, the DNS server and the proxy, as far as they decide without asking anybody."""

    def __init__(self, client: Any, clock: Clock) -> None:
        self._clock = clock
        manager = ControllerManager(flags().parse([]), client, clock)
        scheduler, names, proxy = (InformerFactory(client, clock) for _ in range(3))
        self._scheduler = SchedulerService(scheduler, RecordingCluster(), clock, seeded(1))
        self.zone = Zone("cluster.local", "10.96.0.10")
        add_event_handlers(names, self.zone, ClientACL(()))
        self._proxy = Proxier(proxy, _Kernel(), NetworkConfig("node-1", cluster_cidr="10.244.0.0/16"), clock)
        self._runners = manager.runners
        #: Collection -> those that follow it.
        self.informers: dict[str, list[Informer[Any]]] = {}
        for informers in (manager._informers, scheduler, names, proxy):
            for (path, name), informer in informers._informers.items():
                if not name:
                    self.informers.setdefault(path, []).append(informer)
        self._revision = 0
        node = next(resource for resource in RESOURCES if resource.kind == "Node")
        for number in range(NODES):
            one = new_node(f"node-{number}", f"10.1.{number // 250}.{number % 250}", {}, {}, clock.now())
            self.hear("ADDED", node, {"apiVersion": "v1", "kind": "Node", **one})

    def hear(self, kind: str, info: ResourceInfo, obj: Obj) -> None:
        self._revision += 1
        text = msgspec.json.encode({**obj, "metadata": {**obj["metadata"], "resourceVersion": str(self._revision)}})
        for informer in self.informers.get(info.path(""), ()):
            try:
                informer.apply(WatchEvent(kind, msgspec.Raw(text)))
            except Exception:  # whatever it is, it is what this is for
                logging.getLogger("odd").exception("%s %s", kind, informer.path)

    async def decide(self) -> int:
        """All controllers plan for all keys that they have. Returns for how many."""
        done = 0
        with mock.patch.object(conntrack, "clear_stale_entries"):
            await self._proxy.sync()
        while await self._scheduler._schedule_batch():  # noqa: ASYNC110 - the bindings continue, too
            await asyncio.sleep(0)
        for runner in self._runners:
            for key in _keys(runner):
                done += 1
                controller: Any = runner._controller
                if not isinstance(controller, Controller):
                    continue
                try:
                    await controller.prepare(key)
                    controller.reconcile(key, self._clock.now())
                except Unasked:
                    pass  # it would have to query the apiserver
                except Exception:  # see above
                    logging.getLogger("odd").exception("%s %s", controller.name, key)
        return done


@dataclass
class Counts:
    sent: int = 0
    stored: int = 0
    decided: int = 0


async def hunt(odds: Iterable[Odd], seed: int, client: Any, tally: Counts) -> AsyncIterator[tuple[str, str]]:
    """Faults with their signatures, each as soon as it is seen."""
    clock, rng = SystemClock(), random.Random(seed)
    services, faults = Services(client, clock), ErrorCollector()
    present: list[tuple[ResourceInfo, Obj]] = []
    logging.getLogger().addHandler(faults)
    try:
        for odd in odds:
            tally.sent += 1
            if (obj := stored(odd, clock.now())) is not None:
                tally.stored += 1
                services.hear("ADDED", odd.info, obj)
                present.append((odd.info, obj))
                if rng.random() < 0.5 and (node := status_of(odd.info)) is not None:
                    changed = with_status(odd.info, obj, values.odd(rng, node, "status"), clock.now())
                    if changed is not None:
                        services.hear("MODIFIED", odd.info, changed)
            if tally.sent % TOGETHER == 0:
                tally.decided += await services.decide()
                for info, old in present:
                    services.hear("DELETED", info, old)
                present.clear()
                tally.decided += await services.decide()
            for signature, lines in logs.faults("\n".join(faults.lines)):
                yield signature, f"{lines}\n{odd.object()}"[:6000]
            faults.lines.clear()
    finally:
        logging.getLogger().removeHandler(faults)


def _keys(runner: ControllerRunner) -> Iterator[str]:
    queue = runner.queue
    while len(queue):
        key = queue._queue.popleft()
        queue._dirty.pop(key, None)
        yield key
