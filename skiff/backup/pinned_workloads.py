"""Finds the workloads whose nodeSelector names one host, like Compose services with bind mounts.

Their pods stay Pending without that node, wherever their data are restored. Only the owner knows whether they may move.
"""

import json
from typing import NamedTuple

from apimachinery import Obj
from component_base.logs import escape_control_chars
from component_base.suggested_commands import shell_command
from contracts import volume_groups
from diagnostics.why.objects import field
from kubeclient.rest import RestClient
from skiff.backup.inventory import HOSTNAME


class PinnedWorkload(NamedTuple):
    resource: str
    body: Obj
    hostname: str

    @property
    def namespace(self) -> str:
        return str(self.body["metadata"]["namespace"])

    @property
    def pod_spec(self) -> Obj:
        return volume_groups.pod_spec(self.body)

    def describe(self, destination: str) -> str:
        """Returns the problem, and the command that moves the workload to the node `destination`."""
        patch: Obj = {"spec": {"template": {"spec": {"nodeSelector": {HOSTNAME: destination}}}}}
        if "jobTemplate" in self.body["spec"]:
            patch = {"spec": {"jobTemplate": patch}}
        title = f"{self.resource}/{self.body['metadata']['name']}"
        command = shell_command(
            "kubectl patch -n", self.namespace, title, "-p", json.dumps(patch, separators=(",", ":"))
        )
        return escape_control_chars(
            f"the pods of {title} in namespace {self.namespace} stay Pending, since their nodeSelector names "
            f"{self.hostname}; once all their host directories are on {destination}, run `{command}`"
        )


async def without_node(client: RestClient, namespace: str = "", *, lost: str = "") -> list[PinnedWorkload]:
    """Returns those whose node is not in the cluster, or is the node `lost`. Raises StatusError or TransportError."""
    nodes = [node["metadata"] for node in (await client.get("/api/v1/nodes"))["items"]]
    hostnames = {field(node, "labels", {}).get(HOSTNAME) for node in nodes if node["name"] != lost}
    found = []
    for resource, api in volume_groups.WORKLOADS.items():
        collection = f"{api}/namespaces/{namespace}/{resource}" if namespace else f"{api}/{resource}"
        for body in (await client.get(collection))["items"]:
            hostname = field(volume_groups.pod_spec(body), "nodeSelector", {}).get(HOSTNAME)
            if hostname and hostname not in hostnames:
                found.append(PinnedWorkload(resource, body, hostname))
    return found
