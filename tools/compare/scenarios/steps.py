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
from component_base.tasks import spawn
from kubeclient.rest import APPLY_PATCH, MERGE_PATCH, STRATEGIC_MERGE_PATCH
from tools.compare.normalize import VENDOR_CONFIG_MAP
from tools.compare.scenarios.stage import ScenarioCluster, resource_of
from tools.compare.scenarios.state import StateNormalizer

Step = dict[str, Any]
#: Each scenario has its own nodes, equally many per zone, so the scheduler's choice among them does not matter.
ZONES, NODES_PER_ZONE = ("zone-x", "zone-y"), 2
NODE_CAPACITY = {"cpu": "4", "memory": "8Gi", "pods": "20"}
_LABEL, _FINALIZER = "scenario", "example.com/held"
#: How long a rejected eviction is retried, as by `kubectl drain`.
_DRAIN_SECONDS = 10
#: Upstream syncs a Job one second after a pod changes; wait for that before changing the next pod.
_JOB_SECONDS = 2

#: Upstream quotes objects as its internal types, also in the lines that show a change.
_QUOTED = re.compile(r"(?<=Invalid value: )[{[].*?[]}](?=: [a-z])|\n[-+@ ](?s:.*)")


class StepExecutor:
    """Runs the steps of one scenario on one cluster, in its own namespace."""

    def __init__(self, cluster: ScenarioCluster, namespace: str) -> None:
        self._cluster = cluster
        self._client = cluster.client
        self.namespace = namespace
        self.tracker = cluster.trackers[namespace]
        #: Real names of nodes -> names in the scenario.
        self._roles: dict[str, str] = {}

    def normalizer(self) -> StateNormalizer:
        return StateNormalizer(self.tracker, self.namespace, self._roles)

    async def set_up(self) -> None:
        """Creates the namespace and nodes, and waits for the ServiceAccount and for the nodes to be ready."""
        await self._client.create("/api/v1/namespaces", {"metadata": {"name": self.namespace}})
        config_map = {
            "metadata": {"name": VENDOR_CONFIG_MAP}
        }  # one build of upstream adds it by itself, and quotas count it
        await self._try(self._client.create, f"/api/v1/namespaces/{self.namespace}/configmaps", config_map)
        for zone in ZONES:
            names = [f"{self.namespace}-{zone}-{number}" for number in range(NODES_PER_ZONE)]
            await self._cluster.add_nodes(
                names, NODE_CAPACITY, {_LABEL: self.namespace, "topology.kubernetes.io/zone": zone}
            )
        while not self._is_ready():
            await self._cluster.wait(0.1)

    def _is_ready(self) -> bool:
        untainted = [node for node in self.tracker.of_kind("Node") if not node["spec"].get("taints")]
        return bool(self.tracker.of_kind("ServiceAccount")) and len(untainted) == len(ZONES) * NODES_PER_ZONE

    async def tear_down(self) -> None:
        """Deletes everything. Does not wait for it."""
        for (kind, _), obj in self.tracker.objects.items():  # the namespace is the first
            if _FINALIZER in (obj["metadata"].get("finalizers") or ()):
                await self._act_on_object(self._path(obj), {"patch": {"metadata": {"finalizers": None}}})
            if kind == "Pod" or not resource_of(obj).namespaced:
                await self._try(self._client.delete, self._path(obj), {"gracePeriodSeconds": 0})

    async def execute(self, step: Step) -> list[str]:
        """Executes a step and returns the API errors."""
        if "wait" in step:
            await self._cluster.wait(step["wait"])
            return []
        if "node" in step:
            return await self._act_on_node(step)
        if "pods" in step or "all" in step:
            kind = step.get("all", "Pod")
            apps = [(obj, (obj["metadata"].get("labels") or {}).get("app")) for obj in self.tracker.of_kind(kind)]
            chosen = [obj for obj, app in apps if "all" in step or str(app) == step["pods"]]
            chosen.sort(key=self.normalizer().sort_key)
            errors = []
            for number, obj in enumerate(chosen[: step.get("first")]):
                if number and _owner_kind(obj) == "Job":
                    await self._cluster.wait(_JOB_SECONDS)
                errors += await self._act_on_object(self._path(obj), step)
            return errors
        obj = next(step[verb] for verb in ("create", "patch", "apply", "delete") if verb in step)
        obj = json.loads(json.dumps(obj).replace("PLACE", self.namespace), object_hook=self._fill_references)
        if "create" in step:
            errors = await self._try(self._client.create, resource_of(obj).path(self.namespace), obj)
            if obj["kind"] == "CustomResourceDefinition" and not errors:
                spawn(self._cluster.watch_custom_resources(self._path(obj)), "watch custom objects")
            return errors
        path = self._path(obj)
        if "apply" in step:
            params = {"fieldManager": step["manager"], "force": str(step.get("force", False)).lower()}
            return await self._try(partial(self._client.patch, content_type=APPLY_PATCH, params=params), path, obj)
        if step.get("subresource") == "scale":
            del obj["apiVersion"], obj["kind"]
        return await self._act_on_object(
            path, {**step, "patch": obj} if "patch" in step else {"delete": step.get("options")}
        )

    async def _act_on_object(self, path: str, step: Step) -> list[str]:
        """Does to one object what the step says."""
        if "patch" in step:
            subresource = f"/{step['subresource']}" if "subresource" in step else ""
            patch_type = MERGE_PATCH if path.startswith(f"/apis/{self.namespace}.") else STRATEGIC_MERGE_PATCH
            return await self._try(
                partial(self._client.patch, content_type=patch_type), path + subresource, step["patch"]
            )
        if "evict" in step:
            name = {"metadata": {"name": path.rpartition("/")[2]}}
            return await self._try(self._client.create, f"{path}/eviction", {**name, **(step["evict"] or {})})
        return await self._try(self._client.delete, path, step["delete"])

    async def _act_on_node(self, step: Step) -> list[str]:
        name = self._node_for_role(step["node"])
        if not name:
            return ["no such node"]
        path = f"/api/v1/nodes/{name}"
        if "power" in step:
            await self._cluster.set_power(name, step["power"])
            return []
        if "register" in step:
            last = next(item for item in self.tracker.seen.values() if item["metadata"]["name"] == name)
            node = {"metadata": {"name": name, "labels": last["metadata"]["labels"]}, "status": last["status"]}
            return await self._try(self._client.create, "/api/v1/nodes", node)
        if "drain" not in step:
            return await self._act_on_object(path, step)
        await self._try(self._client.patch, path, {"spec": {"unschedulable": True}})
        for _ in range(_DRAIN_SECONDS):
            errors = [
                error
                for pod in self.tracker.of_kind("Pod")
                if pod["spec"].get("nodeName") == name
                and _owner_kind(pod) != "DaemonSet"
                and "deletionTimestamp" not in pod["metadata"]
                for error in await self._act_on_object(self._path(pod), {"evict": None})
            ]
            await self._cluster.wait(1)
            if not errors:
                break
        return errors

    def _node_for_role(self, role: str) -> str:
        for name, assigned in self._roles.items():
            if assigned == role:
                return name
        free = [node for node in self.tracker.of_kind("Node") if node["metadata"]["name"] not in self._roles]
        if not free:
            return ""
        name = str(min(free, key=self.normalizer().sort_key)["metadata"]["name"])
        self._roles[name] = role
        return name

    def _path(self, obj: Obj) -> str:
        return resource_of(obj).path(self.namespace, obj["metadata"]["name"])

    def _fill_references(self, part: Obj) -> Obj:
        """Pins pods to the scenario's nodes, and fills in the UIDs of owners."""
        if "containers" in part:
            part.setdefault("nodeSelector", {}).setdefault(_LABEL, self.namespace)
        for owner in part.get("ownerReferences") or ():
            uids = {item["metadata"]["name"]: item["metadata"]["uid"] for item in self.tracker.of_kind(owner["kind"])}
            owner.setdefault("uid", uids.get(owner["name"], "none"))
        return part

    async def _try(self, call: Callable[[str, Any], Awaitable[object]], path: str, body: Any) -> list[str]:
        """Makes a request; returns its normalized API error in a list, which is empty on success."""
        try:
            await call(path, body)
        except StatusError as error:
            return [_QUOTED.sub("OBJECT", self.normalizer().normalize_text(f"{error.code} {error}"))]
        return []


def _owner_kind(obj: Obj) -> str:
    """The kind of the owner."""
    return str(next(iter(obj["metadata"].get("ownerReferences") or ()), {"kind": ""})["kind"])
