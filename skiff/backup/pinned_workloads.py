"""Finds the workloads that select only a lost node, like Compose services with bind mounts.

Their pods cannot start without that node, wherever their data are restored. Only the owner knows whether they may move.
"""

import json
from collections.abc import Sequence
from typing import NamedTuple

from apimachinery import Obj
from component_base.logs import escape_control_chars
from component_base.suggested_commands import shell_command
from contracts import volume_groups
from diagnostics.why.objects import controller_of, field
from kinds.podspec.node_matching import spec_selects
from kubeclient.rest import RestClient
from skiff.backup import workload_state
from skiff.backup.inventory import HOSTNAME

#: By resource, its API prefix.
_RESOURCES = {
    **volume_groups.WORKLOADS,
    **dict.fromkeys(("daemonsets", "replicasets"), "/apis/apps/v1"),
    **dict.fromkeys(("replicationcontrollers", "pods"), "/api/v1"),
    "jobs": "/apis/batch/v1",
}
#: What these control is not named itself. A CronJob is not among them, since its Jobs keep their templates.
_OWNER_KINDS = "Deployment", "StatefulSet", "DaemonSet", "ReplicaSet", "ReplicationController", "Job", "Node"


class PinnedWorkload(NamedTuple):
    resource: str
    body: Obj
    #: What its nodeName or nodeSelector names, if another name there is enough to move it. Otherwise "".
    hostname: str

    @property
    def namespace(self) -> str:
        return str(self.body["metadata"]["namespace"])

    @property
    def pod_spec(self) -> Obj:
        return _pod_spec(self.resource, self.body)

    @property
    def title(self) -> str:
        return f"{self.resource}/{self.body['metadata']['name']}"

    def selects(self, node: Obj) -> bool:
        return _selects(self.pod_spec, node)

    def describe(self, destination: str) -> str:
        """Returns the problem, and how to move the workload to the node `destination`."""
        cause = f"it selects node {self.hostname}" if self.hostname else "it selects no available node"
        return escape_control_chars(
            f"{self.title} in namespace {self.namespace} cannot run, since {cause}; "
            f"once all its host directories are on {destination}, {self._how_to_move(destination)}"
        )

    def _how_to_move(self, destination: str) -> str:
        if not self.hostname:
            return "make its nodeName, nodeSelector and node affinity match that node and its labels"
        if self.resource == "pods" or (self.resource == "jobs" and self.pod_spec.get("nodeName")):  # it is immutable
            return f"delete it, and create it again with {HOSTNAME}: {destination} and without a nodeName"
        selection: Obj = {"nodeName": destination} if self.pod_spec.get("nodeName") else {}
        if HOSTNAME in field(self.pod_spec, "nodeSelector", {}):
            selection["nodeSelector"] = {HOSTNAME: destination}
        spec: Obj = {"template": {"spec": selection}}
        match self.resource:
            case "cronjobs":
                spec = {"jobTemplate": {"spec": spec}}
            case "jobs" if not self.body["spec"].get("suspend"):  # its template is immutable otherwise
                suspend, move = self._patch({"suspend": True}), self._patch(spec | {"suspend": False})
                return f"run `{suspend}`, and when its status is Suspended, `{move}`"
            case "replicasets" | "replicationcontrollers":
                return f"run `{self._patch(spec)}`, and delete its pods"
        return f"run `{self._patch(spec)}`"

    def _patch(self, spec: Obj) -> str:
        patch = json.dumps({"spec": spec}, separators=(",", ":"))
        return shell_command("kubectl patch -n", self.namespace, self.title, "-p", patch)


async def without_node(client: RestClient, namespace: str = "", *, lost: str = "") -> list[PinnedWorkload]:
    """Returns those that select no node of the cluster but `lost`. Raises StatusError or TransportError."""
    nodes = [node for node in (await client.get("/api/v1/nodes"))["items"] if node["metadata"]["name"] != lost]
    found = []
    for resource, api in _RESOURCES.items():
        collection = f"{api}/namespaces/{namespace}/{resource}" if namespace else f"{api}/{resource}"
        for body in (await client.get(collection))["items"]:
            spec = _pod_spec(resource, body)
            if _needs_own_change(resource, body) and _rules_out(spec, nodes):
                found.append(PinnedWorkload(resource, body, _replaceable_hostname(spec, nodes)))
    return found


def _pod_spec(resource: str, body: Obj) -> Obj:
    if resource != "pods":
        return volume_groups.pod_spec(body)
    spec: Obj = body["spec"]
    # The scheduler has set the nodeName, and will choose again for the pod that replaces this one.
    return spec | {"nodeName": ""} if controller_of(body) else spec


def _selects(spec: Obj, node: Obj) -> bool:
    return spec_selects(spec, node["metadata"]["name"], field(node, "metadata.labels", {}))


def _rules_out(spec: Obj, nodes: Sequence[Obj]) -> bool:
    """Returns whether a pod spec selects none of the nodes. Without nodes, whether it is selective at all."""
    return not (any(_selects(spec, node) for node in nodes) if nodes else spec_selects(spec, "", {}))


def _replaceable_hostname(spec: Obj, nodes: Sequence[Obj]) -> str:
    selector = dict(field(spec, "nodeSelector", {}))
    hostname: str = selector.pop(HOSTNAME, "") or spec.get("nodeName", "")
    return "" if _rules_out(spec | {"nodeName": "", "nodeSelector": selector}, nodes) else hostname


def _needs_own_change(resource: str, body: Obj) -> bool:
    """Returns whether an object is still meant to run, and would not move with its owner."""
    is_finished = workload_state.is_finished("jobs.batch" if resource == "jobs" else resource, body)
    owner = controller_of(body).get("kind")
    is_old_revision = resource == "replicasets" and owner and body["spec"].get("replicas") == 0
    return not (is_finished or is_old_revision or owner in _OWNER_KINDS or field(body, "metadata.deletionTimestamp"))
