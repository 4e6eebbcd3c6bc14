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
from bench.plane import Plane
from compare.bodies import SERVED
from compare.servers import GATES
from compare.stories import scheduler
from component_base.tasks import spawn
from kinds.resources import find_kind
from kubeclient.connection_pool import StreamedResponse
from kubeclient.rest import RestClient
from solo.clock import ClusterClock
from solo.fake_nodes import FakeNodes

log = logging.getLogger(__name__)
#: For one request, a tenth of a second apart.
ATTEMPTS = 50
#: Time-outs are short, so that a story can wait for them.
BEAT_SECONDS, GRACE_SECONDS, TOLERATED_SECONDS = 4, 16, 3
SERVER_FLAGS = tuple(f"--default-{why}-toleration-seconds={TOLERATED_SECONDS}" for why in ("not-ready", "unreachable"))
CONTROLLER_FLAGS = (
    f"--node-monitor-grace-period={GRACE_SECONDS}s",
    "--node-eviction-rate=100",
    "--horizontal-pod-autoscaler-sync-period=5s",
)
#: Upstream's binaries have no load balancer.
OWN_FLAGS = ("--controllers=*,-load-balancer-controller",)
#: A scenario's namespace, also part of the names of its cluster-scoped objects.
PLACE = re.compile(rb"story-\d{5}")
_GROUPS = (
    "admissionregistration.k8s.io apiextensions.k8s.io apps autoscaling batch discovery.k8s.io policy"
    " rbac.authorization.k8s.io resource.k8s.io scheduling.k8s.io storage.k8s.io"
)
WATCHED = {info.kind: info for info in reversed(SERVED) if info.is_stored and info.group in ("", *_GROUPS.split())}


def resource(obj: Obj) -> ResourceInfo:
    """Returns an object's resource. Custom resources in scenarios are namespaced and have a regular plural."""
    (group, _, version), kind = obj["apiVersion"].rpartition("/"), obj["kind"]
    return find_kind(group, version, kind) or ResourceInfo(group, version, kind, f"{kind.lower()}s")


@dataclass
class Scene:
    """The objects that a scenario has created, and those that controllers have created for them."""

    #: Kind and uid -> object; all there have ever been, in the order in which they were made, as they are or were last.
    seen: dict[tuple[str, str], Obj] = field(default_factory=dict)
    gone: set[tuple[str, str]] = field(default_factory=set)
    #: The number of watch events, and the time and kind of the last write other than an Event.
    heard: int = 0
    written: float = 0.0
    latest: str = ""

    def hear(self, kind: str, event: str, obj: Obj) -> None:
        key = kind, obj["metadata"]["uid"]
        obj["metadata"].pop("managedFields", None)
        self.seen[key] = obj
        if event == "DELETED":
            self.gone.add(key)
        self.heard += 1
        if kind != "Event":  # Events about a lasting state, such as an unschedulable pod, never stop
            self.written = time.monotonic()
            self.latest = kind

    @property
    def objects(self) -> dict[tuple[str, str], Obj]:
        return {key: obj for key, obj in self.seen.items() if key not in self.gone}

    def of_kind(self, kind: str) -> list[Obj]:
        return [obj for key, obj in self.seen.items() if key[0] == kind and key not in self.gone]


class PatientClient(RestClient):
    """Tries again if the server is too busy to take a connection, or closes it: a run needs more than a few cores."""

    async def _exchange(self, *request: Any) -> StreamedResponse:
        for _ in range(ATTEMPTS):
            try:
                return await super()._exchange(*request)
            except (httpx.TimeoutException, httpx.RemoteProtocolError) as error:
                log.warning("%s %s %s: %s", self.config.server, *request[:2], error)
                await asyncio.sleep(0.1)
        return await super()._exchange(*request)


class Stage:
    def __init__(self, client: RestClient) -> None:
        self.client = client
        self.scenes: defaultdict[str, Scene] = defaultdict(Scene)
        self.players = FakeNodes(client, ClusterClock(asyncio.get_running_loop()), BEAT_SECONDS)

    async def watch(self) -> None:
        for info in WATCHED.values():
            spawn(self._follow(info, await self._catch_up(info)), f"watch {info.plural}")

    async def follow_custom(self, path: str) -> None:
        """Watches the objects of a CustomResourceDefinition until it is gone, in the first version that it serves."""
        with suppress(StatusError):
            while spec := (await self.client.get(path))["spec"]:
                version = next(one["name"] for one in spec["versions"] if one["served"])
                info = resource({"apiVersion": f"{spec['group']}/{version}", "kind": spec["names"]["kind"]})
                with suppress(StatusError):  # it is not served yet, or no more
                    await self._follow(info, await self._catch_up(info))
                await asyncio.sleep(0.1)

    async def _follow(self, info: ResourceInfo, since: str) -> None:
        while True:
            with suppress(httpx.TransportError):  # a busy server may not take a connection in time, or break one
                async for event in self.client.watch(info.path(), {"resourceVersion": since}):
                    if event.type == "ERROR":  # its object is a Status: the resourceVersion has expired
                        since = await self._catch_up(info)
                        break
                    obj = msgspec.json.decode(event.object)
                    since = obj["metadata"]["resourceVersion"]
                    if found := PLACE.search(event.object):
                        self.scenes[found[0].decode()].hear(info.kind, event.type, obj)
            await asyncio.sleep(0.1)

    async def _catch_up(self, info: ResourceInfo) -> str:
        """Relists a resource, so that missed events do not look like differences. Returns the resourceVersion."""
        listing = await self.client.get(info.path())
        listed = {obj["metadata"]["uid"]: obj for obj in listing["items"]}
        for scene in self.scenes.values():
            for obj in scene.of_kind(info.kind):
                if obj["apiVersion"].startswith(info.group) and obj["metadata"]["uid"] not in listed:
                    scene.hear(info.kind, "DELETED", obj)
        for obj in listed.values():
            if found := PLACE.search(msgspec.json.encode(obj)):
                head = {"kind": info.kind, "apiVersion": info.api_version}  # items of lists have none
                self.scenes[found[0].decode()].hear(info.kind, "MODIFIED", head | obj)
        return str(listing["metadata"]["resourceVersion"])

    async def wait(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    async def add_nodes(self, names: list[str], capacity: dict[str, str], labels: dict[str, str]) -> None:
        await self.players.add(names, capacity, labels)

    async def power(self, node: str, is_on: bool) -> None:
        """Stops or resumes a node's writes, and waits until controllers notice."""
        self.players.silence(node, not is_on)
        await self.wait(GRACE_SECONDS)


@asynccontextmanager
async def opened(folder: Path, upstream: Path | None) -> AsyncIterator[Stage]:
    """Starts a cluster from upstream's binaries in the directory `upstream`, or ours if it is None."""
    with Plane(folder, upstream, GATES, *SERVER_FLAGS) as plane:
        plane.start_controllers(*CONTROLLER_FLAGS, *(() if upstream else OWN_FLAGS))
        scheduler.start(plane)
        stage = Stage(PatientClient(plane.config))
        await stage.players.start()
        await stage.watch()
        yield stage
        await stage.client.close()
