"""Finds the workloads whose nodeSelector names one host, like Compose services with bind mounts.

Their pods cannot start without that node, wherever their data are restored. Only the owner knows whether they may move.
"""

import json
from typing import NamedTuple

from apimachinery import Obj
from component_base.logs import escape_control_chars
from component_base.suggested_commands import shell_command
from contracts import volume_groups
from diagnostics.why.objects import controller_of, field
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

    def describe(self, destination: str) -> str:
        """Returns the problem, and how to move the workload to the node `destination`."""
        return escape_control_chars(
            f"{self.title} in namespace {self.namespace} cannot run, since its nodeSelector names {self.hostname}; "
            f"once all its host directories are on {destination}, {self._how_to_move(destination)}"
        )

    def _how_to_move(self, destination: str) -> str:
        if self.resource == "pods":
            return f"delete it, and create it again with {HOSTNAME}: {destination}"
        spec: Obj = {"template": {"spec": {"nodeSelector": {HOSTNAME: destination}}}}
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
    """Returns those whose node is not in the cluster, or is the node `lost`. Raises StatusError or TransportError."""
    nodes = [node["metadata"] for node in (await client.get("/api/v1/nodes"))["items"]]
    hostnames = {field(node, "labels", {}).get(HOSTNAME) for node in nodes if node["name"] != lost}
    found = []
    for resource, api in _RESOURCES.items():
        collection = f"{api}/namespaces/{namespace}/{resource}" if namespace else f"{api}/{resource}"
        for body in (await client.get(collection))["items"]:
            hostname = field(_pod_spec(resource, body), "nodeSelector", {}).get(HOSTNAME)
            if hostname and hostname not in hostnames and _needs_own_change(resource, body):
                found.append(PinnedWorkload(resource, body, hostname))
    return found


def _pod_spec(resource: str, body: Obj) -> Obj:
    spec: Obj = body["spec"] if resource == "pods" else volume_groups.pod_spec(body)
    return spec


def _needs_own_change(resource: str, body: Obj) -> bool:
    """Returns whether an object is still meant to run, and would not move with its owner."""
    is_finished = workload_state.is_finished("jobs.batch" if resource == "jobs" else resource, body)
    owner = controller_of(body).get("kind")
    is_old_revision = resource == "replicasets" and owner and body["spec"].get("replicas") == 0
    return not (is_finished or is_old_revision or owner in _OWNER_KINDS or field(body, "metadata.deletionTimestamp"))
