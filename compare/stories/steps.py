"""The steps of scenarios. A step is a dict, as in YAML:

create: OBJECT                     the name of a node in it, and the uid of an owner, are filled in
patch: OBJECT, subresource: NAME   a strategic merge patch; of a custom resource, a merge patch
apply: OBJECT, manager: NAME       by the server; also `force: true`
delete: OBJECT, options: {…}
pods: APP, first: N                those with the label app=APP (or `all: KIND`), with one of these:
  patch: {…}, subresource: NAME    or `delete: {…}`, or `evict: {…}`
node: a                            the fullest node without a name gets this one, with one of these:
  patch: {…}, subresource: NAME    or `delete: {…}`, `power: false`, `drain: true`, `register: true`
wait: SECONDS

With `soon: SECONDS`, the next step starts after that delay, without waiting until the cluster is idle.
"""

import json
import re
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

from apimachinery import Obj
from apimachinery.errors import StatusError
from compare.normal import VENDORS
from compare.stories.stage import Stage, resource
from compare.stories.state import StoryNames
from component_base.tasks import spawn
from kubeclient.rest import APPLY, MERGE, STRATEGIC

Step = dict[str, Any]
#: Each scenario has its own nodes, equally many per zone, so the scheduler's choice among them does not matter.
ZONES, IN_EACH = ("zone-x", "zone-y"), 2
ROOM = {"cpu": "4", "memory": "8Gi", "pods": "20"}
_LABEL, _HELD = "story", "example.com/held"
#: How long a rejected eviction is retried, as by `kubectl drain`.
_DRAINED_SECONDS = 10
#: Upstream syncs a Job one second after a pod changes; wait for that before changing the next pod.
_JOB_SECONDS = 2

#: Upstream quotes objects as its internal types, also in the lines that show a change.
_QUOTED = re.compile(r"(?<=Invalid value: )[{[].*?[]}](?=: [a-z])|\n[-+@ ](?s:.*)")


class Actor:
    """Runs the steps of one scenario on one cluster, in its own namespace."""

    def __init__(self, stage: Stage, place: str) -> None:
        self._stage = stage
        self._client = stage.client
        self.place = place
        self.scene = stage.scenes[place]
        #: Real names of nodes -> names in the story.
        self._roles: dict[str, str] = {}

    def view(self) -> StoryNames:
        return StoryNames(self.scene, self.place, self._roles)

    async def begin(self) -> None:
        """Creates the namespace and nodes, and waits for the ServiceAccount and for the nodes to be ready."""
        await self._client.create("/api/v1/namespaces", {"metadata": {"name": self.place}})
        vendors = {"metadata": {"name": VENDORS}}  # one build of upstream adds it by itself, and quotas count it
        await self._try(self._client.create, f"/api/v1/namespaces/{self.place}/configmaps", vendors)
        for zone in ZONES:
            names = [f"{self.place}-{zone}-{number}" for number in range(IN_EACH)]
            await self._stage.add_nodes(names, ROOM, {_LABEL: self.place, "topology.kubernetes.io/zone": zone})
        while not self._is_ready():
            await self._stage.wait(0.1)

    def _is_ready(self) -> bool:
        untainted = [node for node in self.scene.of_kind("Node") if not node["spec"].get("taints")]
        return bool(self.scene.of_kind("ServiceAccount")) and len(untainted) == len(ZONES) * IN_EACH

    async def end(self) -> None:
        """Deletes everything. Does not wait for it."""
        for (kind, _), obj in self.scene.objects.items():  # the namespace is the first
            if _HELD in (obj["metadata"].get("finalizers") or ()):
                await self._to(self._path(obj), {"patch": {"metadata": {"finalizers": None}}})
            if kind == "Pod" or not resource(obj).namespaced:
                await self._try(self._client.delete, self._path(obj), {"gracePeriodSeconds": 0})

    async def take(self, step: Step) -> list[str]:
        """Executes a step and returns the API errors."""
        if "wait" in step:
            await self._stage.wait(step["wait"])
            return []
        if "node" in step:
            return await self._to_node(step)
        if "pods" in step or "all" in step:
            kind = step.get("all", "Pod")
            apps = [(obj, (obj["metadata"].get("labels") or {}).get("app")) for obj in self.scene.of_kind(kind)]
            chosen = [obj for obj, app in apps if "all" in step or str(app) == step["pods"]]
            chosen.sort(key=self.view().order)
            refused = []
            for number, obj in enumerate(chosen[: step.get("first")]):
                if number and _owner(obj) == "Job":
                    await self._stage.wait(_JOB_SECONDS)
                refused += await self._to(self._path(obj), step)
            return refused
        obj = next(step[verb] for verb in ("create", "patch", "apply", "delete") if verb in step)
        obj = json.loads(json.dumps(obj).replace("PLACE", self.place), object_hook=self._filled)
        if "create" in step:
            refused = await self._try(self._client.create, resource(obj).path(self.place), obj)
            if obj["kind"] == "CustomResourceDefinition" and not refused:
                spawn(self._stage.follow_custom(self._path(obj)), "watch custom objects")
            return refused
        path = self._path(obj)
        if "apply" in step:
            how = {"fieldManager": step["manager"], "force": str(step.get("force", False)).lower()}
            return await self._try(partial(self._client.patch, content_type=APPLY, params=how), path, obj)
        if step.get("subresource") == "scale":
            del obj["apiVersion"], obj["kind"]
        return await self._to(path, {**step, "patch": obj} if "patch" in step else {"delete": step.get("options")})

    async def _to(self, path: str, step: Step) -> list[str]:
        """Does to one object what the step says."""
        if "patch" in step:
            subresource = f"/{step['subresource']}" if "subresource" in step else ""
            how = MERGE if path.startswith(f"/apis/{self.place}.") else STRATEGIC
            return await self._try(partial(self._client.patch, content_type=how), path + subresource, step["patch"])
        if "evict" in step:
            name = {"metadata": {"name": path.rpartition("/")[2]}}
            return await self._try(self._client.create, f"{path}/eviction", {**name, **(step["evict"] or {})})
        return await self._try(self._client.delete, path, step["delete"])

    async def _to_node(self, step: Step) -> list[str]:
        name = self._node(step["node"])
        if not name:
            return ["no such node"]
        path = f"/api/v1/nodes/{name}"
        if "power" in step:
            await self._stage.power(name, step["power"])
            return []
        if "register" in step:
            last = next(one for one in self.scene.seen.values() if one["metadata"]["name"] == name)
            node = {"metadata": {"name": name, "labels": last["metadata"]["labels"]}, "status": last["status"]}
            return await self._try(self._client.create, "/api/v1/nodes", node)
        if "drain" not in step:
            return await self._to(path, step)
        await self._try(self._client.patch, path, {"spec": {"unschedulable": True}})
        for _ in range(_DRAINED_SECONDS):
            refused = [
                answer
                for pod in self.scene.of_kind("Pod")
                if pod["spec"].get("nodeName") == name
                and _owner(pod) != "DaemonSet"
                and "deletionTimestamp" not in pod["metadata"]
                for answer in await self._to(self._path(pod), {"evict": None})
            ]
            await self._stage.wait(1)
            if not refused:
                break
        return refused

    def _node(self, role: str) -> str:
        for name, known in self._roles.items():
            if known == role:
                return name
        free = [node for node in self.scene.of_kind("Node") if node["metadata"]["name"] not in self._roles]
        if not free:
            return ""
        name = str(min(free, key=self.view().order)["metadata"]["name"])
        self._roles[name] = role
        return name

    def _path(self, obj: Obj) -> str:
        return resource(obj).path(self.place, obj["metadata"]["name"])

    def _filled(self, part: Obj) -> Obj:
        """Pins pods to the scenario's nodes, and fills in the UIDs of owners."""
        if "containers" in part:
            part.setdefault("nodeSelector", {}).setdefault(_LABEL, self.place)
        for owner in part.get("ownerReferences") or ():
            uids = {one["metadata"]["name"]: one["metadata"]["uid"] for one in self.scene.of_kind(owner["kind"])}
            owner.setdefault("uid", uids.get(owner["name"], "none"))
        return part

    async def _try(self, call: Callable[[str, Any], Awaitable[object]], path: str, body: Any) -> list[str]:
        """Makes a request; returns its normalized API error in a list, which is empty on success."""
        try:
            await call(path, body)
        except StatusError as error:
            return [_QUOTED.sub("OBJECT", self.view().text(f"{error.code} {error}"))]
        return []


def _owner(obj: Obj) -> str:
    """The kind of the owner."""
    return str(next(iter(obj["metadata"].get("ownerReferences") or ()), {"kind": ""})["kind"])
