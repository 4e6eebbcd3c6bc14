"""A running cluster with simulated nodes, and watches that track each scenario's objects and last write."""

import asyncio
import logging
import re
import time
from collections import defaultdict
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import httpx
import msgspec

from apimachinery import Obj
from apimachinery.errors import StatusError
from apimachinery.resources import ResourceInfo
from component_base.tasks import spawn
from kinds.resources import find_kind
from kubeclient.connection_pool import StreamedResponse
from kubeclient.rest import RestClient
from simcluster.clock import ClusterClock
from simcluster.fake_nodes import FakeNodes
from tools.bench.control_plane import ControlPlane
from tools.compare.bodies import SERVED
from tools.compare.scenarios import scheduler
from tools.compare.servers import GATES

log = logging.getLogger(__name__)
#: For one request, a tenth of a second apart.
ATTEMPTS = 50
#: Time-outs are short, so that a scenario can wait for them.
HEARTBEAT_SECONDS, GRACE_SECONDS, TOLERATED_SECONDS = 4, 16, 3
SERVER_FLAGS = tuple(
    f"--default-{taint}-toleration-seconds={TOLERATED_SECONDS}" for taint in ("not-ready", "unreachable")
)
CONTROLLER_FLAGS = (
    f"--node-monitor-grace-period={GRACE_SECONDS}s",
    "--node-eviction-rate=100",
    "--horizontal-pod-autoscaler-sync-period=5s",
)
#: Upstream's binaries have no load balancer.
OWN_FLAGS = ("--controllers=*,-load-balancer-controller",)
#: A scenario's namespace, also part of the names of its cluster-scoped objects.
NAMESPACE_PATTERN = re.compile(rb"scenario-\d{5}")
_GROUPS = (
    "admissionregistration.k8s.io apiextensions.k8s.io apps autoscaling batch discovery.k8s.io policy"
    " rbac.authorization.k8s.io resource.k8s.io scheduling.k8s.io storage.k8s.io"
)
WATCHED = {info.kind: info for info in reversed(SERVED) if info.is_stored and info.group in ("", *_GROUPS.split())}


def resource_of(obj: Obj) -> ResourceInfo:
    """Returns an object's resource. Custom resources in scenarios are namespaced and have a regular plural."""
    (group, _, version), kind = obj["apiVersion"].rpartition("/"), obj["kind"]
    return find_kind(group, version, kind) or ResourceInfo(group, version, kind, f"{kind.lower()}s")


@dataclass
class ObjectTracker:
    """The objects that a scenario has created, and those that controllers have created for them."""

    #: Kind and uid -> object; all there have ever been, in the order in which they were made, as they are or were last.
    seen: dict[tuple[str, str], Obj] = field(default_factory=dict)
    deleted: set[tuple[str, str]] = field(default_factory=set)
    #: The number of watch events, and the time and kind of the last write other than an Event.
    event_count: int = 0
    last_write_time: float = 0.0
    last_write_kind: str = ""

    def observe(self, kind: str, event: str, obj: Obj) -> None:
        key = kind, obj["metadata"]["uid"]
        obj["metadata"].pop("managedFields", None)
        self.seen[key] = obj
        if event == "DELETED":
            self.deleted.add(key)
        self.event_count += 1
        if kind != "Event":  # Events about a lasting state, such as an unschedulable pod, never stop
            self.last_write_time = time.monotonic()
            self.last_write_kind = kind

    @property
    def objects(self) -> dict[tuple[str, str], Obj]:
        return {key: obj for key, obj in self.seen.items() if key not in self.deleted}

    def of_kind(self, kind: str) -> list[Obj]:
        return [obj for key, obj in self.seen.items() if key[0] == kind and key not in self.deleted]


class RetryingClient(RestClient):
    """Tries again if the server is too busy to take a connection, or closes it: a run needs more than a few cores."""

    async def _round_trip(self, *request: Any) -> StreamedResponse:
        for _ in range(ATTEMPTS):
            try:
                return await super()._round_trip(*request)
            except (httpx.TimeoutException, httpx.RemoteProtocolError) as error:
                log.warning("%s %s %s: %s", self.config.server, *request[:2], error)
                await asyncio.sleep(0.1)
        return await super()._round_trip(*request)


class ScenarioCluster:
    def __init__(self, client: RestClient) -> None:
        self.client = client
        self.trackers: defaultdict[str, ObjectTracker] = defaultdict(ObjectTracker)
        # A vendor's build adds a ConfigMap to every pod's token volume, and nothing here fills it.
        self.fake_nodes = FakeNodes(
            client, ClusterClock(asyncio.get_running_loop()), HEARTBEAT_SECONDS, checks_references=False
        )

    async def watch(self) -> None:
        for info in WATCHED.values():
            spawn(self._watch_resource(info, await self._relist(info)), f"watch {info.plural}")

    async def watch_custom_resources(self, path: str) -> None:
        """Watches the objects of a CustomResourceDefinition until it is gone, in the first version that it serves."""
        with suppress(StatusError):
            while spec := (await self.client.get(path))["spec"]:
                version = next(entry["name"] for entry in spec["versions"] if entry["served"])
                info = resource_of({"apiVersion": f"{spec['group']}/{version}", "kind": spec["names"]["kind"]})
                with suppress(StatusError):  # it is not served yet, or no more
                    await self._watch_resource(info, await self._relist(info))
                await asyncio.sleep(0.1)

    async def _watch_resource(self, info: ResourceInfo, revision: str) -> None:
        while True:
            with suppress(httpx.TransportError):  # a busy server may not take a connection in time, or break one
                async for event in self.client.watch(info.path(), {"resourceVersion": revision}):
                    if event.type == "ERROR":  # its object is a Status: the resourceVersion has expired
                        revision = await self._relist(info)
                        break
                    obj = msgspec.json.decode(event.object)
                    revision = obj["metadata"]["resourceVersion"]
                    if match := NAMESPACE_PATTERN.search(event.object):
                        self.trackers[match[0].decode()].observe(info.kind, event.type, obj)
            await asyncio.sleep(0.1)

    async def _relist(self, info: ResourceInfo) -> str:
        """Relists a resource, so that missed events do not look like differences. Returns the resourceVersion."""
        listing = await self.client.get(info.path())
        listed = {obj["metadata"]["uid"]: obj for obj in listing["items"]}
        for tracker in self.trackers.values():
            for obj in tracker.of_kind(info.kind):
                if obj["apiVersion"].startswith(info.group) and obj["metadata"]["uid"] not in listed:
                    tracker.observe(info.kind, "DELETED", obj)
        for obj in listed.values():
            if match := NAMESPACE_PATTERN.search(msgspec.json.encode(obj)):
                head = {"kind": info.kind, "apiVersion": info.api_version}  # items of lists have none
                self.trackers[match[0].decode()].observe(info.kind, "MODIFIED", head | obj)
        return str(listing["metadata"]["resourceVersion"])

    async def wait(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    async def add_nodes(self, names: list[str], capacity: dict[str, str], labels: dict[str, str]) -> None:
        await self.fake_nodes.add(names, capacity, labels)

    async def set_power(self, node: str, is_on: bool) -> None:
        """Stops or resumes a node's writes, and waits until controllers notice."""
        self.fake_nodes.set_node_down(node, not is_on)
        await self.wait(GRACE_SECONDS)


@asynccontextmanager
async def start_cluster(directory: Path, upstream: Path | None) -> AsyncIterator[ScenarioCluster]:
    """Starts a cluster from upstream's binaries in the directory `upstream`, or ours if it is None."""
    with ControlPlane(directory, upstream, GATES, *SERVER_FLAGS) as plane:
        plane.start_controllers(*CONTROLLER_FLAGS, *(() if upstream else OWN_FLAGS))
        scheduler.start(plane)
        cluster = ScenarioCluster(RetryingClient(plane.config))
        await cluster.fake_nodes.start()
        await cluster.watch()
        yield cluster
        await cluster.client.close()
