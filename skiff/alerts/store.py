"""Reads and writes the API objects of alerting. All functions raise what requests raise."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import TypeVar

import msgspec

from apimachinery import Obj, timestamps
from apimachinery.conditions import find_condition
from apimachinery.errors import tolerate
from contracts import problems
from contracts.problems import PVC, NodeReport, ObjectReference, Problem, ProblemList
from diagnostics.client import API_VERSIONS, Reader, UnavailableError, resource_path
from diagnostics.problems.listed import read_reports
from kubeclient.kubeconfig import KubeConfigError
from kubeclient.request_errors import SuppressRequestErrors
from kubeclient.rest import RestClient
from kubelet.volumes.local_path_store import is_local_path_volume
from skiff.alerts import receivers
from skiff.errors import CommandError
from skiff.health.report import describe_error
from skiff.node.addons.bootstrap_manifests import config_map
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.membership import node_versions
from skiff.operations import inventory

T = TypeVar("T")
CALL_SECONDS = 30.0
LIST_PATH = resource_path("ConfigMap", problems.LIST_NAMESPACE, problems.LIST_NAME)
SECRETS = resource_path("Secret", "kube-system")
SECRET_PATH = f"{SECRETS}/{receivers.SECRET_NAME}"
SILENCES = "skiff-silences"
#: How often an unchanged Node condition, and the Event of a lasting problem, are written again.
REFRESH_SECONDS = 1800.0


@dataclass(frozen=True)
class StoredList:
    listed: ProblemList
    #: "" if the ConfigMap does not exist.
    resource_version: str


@dataclass(frozen=True)
class Members:
    nodes: list[Obj]
    #: For each Node, and each control-plane node without one.
    reports: dict[str, NodeReport | None]
    #: The names of the control-plane nodes, from a record that workers cannot write.
    control_plane: set[str]
    #: The PVCs by the node that has their volume. They are only read if a report names one.
    claims: dict[str, list[ObjectReference]]


def call(node: ClusterSettings, layout: Layout, request: Callable[[RestClient], Awaitable[T]]) -> T:
    """Calls the API with this node's credentials, for up to CALL_SECONDS. Raises CommandError."""

    async def bounded(client: RestClient) -> T:
        async with asyncio.timeout(CALL_SECONDS):
            return await request(client)

    try:
        return inventory.call_api(node, layout, bounded)
    except (OSError, KubeConfigError, UnavailableError) as error:
        raise CommandError(f"the request to the apiserver failed: {describe_error(error)}") from error


async def read_settings(client: RestClient) -> receivers.AlertSettings:
    silences = problems.decode(await client.find(resource_path("ConfigMap", "kube-system", SILENCES)), dict[str, float])
    return receivers.parse_settings(await client.find(SECRET_PATH), silences or {})


async def read_list(client: RestClient) -> StoredList:
    stored = await client.find(LIST_PATH)
    version = stored["metadata"]["resourceVersion"] if stored else ""
    return StoredList(problems.decode(stored, ProblemList) or ProblemList(), version)


async def write_list(listed: ProblemList, resource_version: str, client: RestClient) -> str | None:
    """Returns the new resourceVersion, or None if another node has written the list since `resource_version`."""
    body = config_map(problems.LIST_NAME, {problems.KEY: msgspec.json.encode(listed).decode()})
    with tolerate(409):
        if resource_version:
            body["metadata"]["resourceVersion"] = resource_version
            written = await client.replace(LIST_PATH, body)
        else:
            written = await client.create(resource_path("ConfigMap", problems.LIST_NAMESPACE), body)
        return str(written["metadata"]["resourceVersion"])
    return None


def _report_path(node: str) -> str:
    return resource_path("ConfigMap", problems.REPORT_NAMESPACE, problems.REPORT_PREFIX + node)


async def write_report(node: str, report: NodeReport, client: RestClient) -> None:
    data = {problems.KEY: msgspec.json.encode(report).decode()}
    body = config_map(problems.REPORT_PREFIX + node, data, problems.REPORT_NAMESPACE)
    with tolerate(404):
        await client.replace(_report_path(node), body)
        return
    await client.create(resource_path("ConfigMap", problems.REPORT_NAMESPACE), body)


async def read_members(client: RestClient) -> Members:
    """Reads the nodes and their reports, and deletes the reports of nodes that were removed."""
    reader = Reader(client)
    reports = await read_reports(reader)
    nodes = await reader.list("Node")
    names = {node["metadata"]["name"] for node in nodes if _runs_skiff(node)}
    control_plane = set(await node_versions.recorded_versions(client))
    names |= control_plane
    for name in reports.keys() - names:
        with SuppressRequestErrors():
            await client.delete(_report_path(name))
    claims: dict[str, list[ObjectReference]] = {}
    if any(problem.group for report in reports.values() if report for problem in report.problems):
        for volume in filter(is_local_path_volume, await reader.list("PersistentVolume")):
            if volume["status"].get("phase") == "Bound":
                claim = ObjectReference.of(PVC, volume["spec"].get("claimRef") or {})
                claims.setdefault(inventory.volume_node_name(volume), []).append(claim)
    return Members(nodes, {name: reports.get(name) for name in sorted(names)}, control_plane, claims)


async def read_namespaces(client: RestClient) -> dict[str, str]:
    """Returns the UID of each namespace, by its name."""
    items = (await client.get(resource_path("Namespace")))["items"]
    return {item["metadata"]["name"]: item["metadata"]["uid"] for item in items}


def _runs_skiff(node: Obj) -> bool:
    return "+skiff" in (((node.get("status") or {}).get("nodeInfo") or {}).get("kubeletVersion") or "")


def node_condition(name: str, listed: Sequence[Problem]) -> dict[str, str]:
    """Returns a Node's condition, without times. It names only checks, since more users may read Nodes than PVCs."""
    own = [problem for problem in listed if problem.node == name]
    failing = sorted({problem.check for problem in own if problem.severity in ("problem", "warning")} - {"nodes"})
    if failing:
        status, reason, message = "True", "ChecksFailed", f"these checks of `skiff status` fail: {', '.join(failing)}"
    elif any(problem.severity != "note" for problem in own):
        status, reason, message = "Unknown", "NotChecked", "some checks of `skiff status` have no recent result"
    else:
        status, reason, message = "False", "ChecksPassed", "the checks of `skiff status` pass"
    return {"type": problems.NODE_CONDITION, "status": status, "reason": reason, "message": message}


async def write_conditions(
    members: Members, observed: Sequence[Problem], checked_at: float, client: RestClient
) -> None:
    """Updates each Node's condition. `observed` includes the problems that do not fit into the list."""
    now = timestamps.format(checked_at)
    for node in filter(_runs_skiff, members.nodes):
        name = node["metadata"]["name"]
        old = find_condition(node, problems.NODE_CONDITION)
        new = node_condition(name, observed)
        age = checked_at - timestamps.parse_or(old.get("lastHeartbeatTime"), 0)
        if new.items() <= old.items() and abs(age) < REFRESH_SECONDS:
            continue
        new["lastHeartbeatTime"] = now
        if new["status"] != old.get("status"):
            new["lastTransitionTime"] = now
        with SuppressRequestErrors():  # the next check tries again
            await client.patch(f"/api/v1/nodes/{name}/status", {"status": {"conditions": [new]}})


async def write_events(previous: ProblemList, listed: ProblemList, client: RestClient) -> None:
    """Writes an Event when a problem starts firing, again before that expires, and when it is resolved."""
    earlier = {problem.id for problem in (*previous.problems, *previous.recovering) if problem.firing}
    firing = {problem.id: problem for problem in listed.problems if problem.firing}
    is_refresh = previous.checkedAt // REFRESH_SECONDS != listed.checkedAt // REFRESH_SECONDS
    changed = [problem for problem in firing.values() if is_refresh or problem.id not in earlier]
    changed += [problem for problem in previous.recovering if problem.id not in firing]
    for problem in changed:
        with SuppressRequestErrors():  # its namespace may be gone
            await _write_event(problem, problem.id in firing, listed, client)


async def _write_event(problem: Problem, is_firing: bool, listed: ProblemList, client: RestClient) -> None:
    message = f"{problem.subject}: {'. '.join((problem.message, *problems.for_tenant(problem).details))}"
    if problem.node and not problem.kind:
        kind, namespace, name = "Node", "", problem.node
        message = f"check {problem.check!r} of `skiff status`"  # a Node's Events are in the namespace default
    elif problem.kind:
        kind, namespace, name = problem.kind, problem.namespace, problem.name
    else:
        kind, namespace, name = "ConfigMap", problems.LIST_NAMESPACE, problems.LIST_NAME
    uid = (await client.get(resource_path(kind, namespace, name)))["metadata"]["uid"]
    event = {
        "metadata": {"generateName": "skiff-problem-"},
        "involvedObject": {
            "apiVersion": API_VERSIONS[kind],
            "kind": kind,
            "namespace": namespace,
            "name": name,
            "uid": uid,
        },
        "type": "Warning" if is_firing else "Normal",
        "reason": problems.EVENT_REASON if is_firing else "ProblemResolved",
        "message": f"Problem with {message}" if is_firing else f"Resolved: {message}",
        "source": {"component": "skiff-alerts", "host": listed.checkedBy},
        "count": 1,
        "firstTimestamp": timestamps.format(listed.checkedAt),
        "lastTimestamp": timestamps.format(listed.checkedAt),
    }
    await client.create(resource_path("Event", namespace or "default"), event)
