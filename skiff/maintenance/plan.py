"""Decides whether a reboot or upgrade can begin, in which order, and what will be unavailable. Pure."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from msgspec.structs import replace

from apimachinery import Obj
from contracts.maintenance import MaintenanceSpec
from skiff.maintenance.agent_service import HostFacts
from skiff.maintenance.maintenance_job import Job
from skiff.maintenance.snapshot import Snapshot, is_serving, is_terminating, key_of, uid_of
from skiff.node.host.package_files import Package
from skiff.operations.agent_connection import printable

#: What a node needs for its records, logs and the datastore, in addition to a package.
MIN_FREE_BYTES = 200_000_000
OVERRIDE = "--disable-eviction overrides it"


@dataclass(frozen=True)
class ControlPlane:
    nodes: Collection[str]
    #: The node on which the command runs.
    local_node: str
    has_external_datastore: bool = False
    #: Whether the local node must be upgraded before its apiserver can store the operation.
    is_local_first: bool = False

    def order(self, names: Collection[str]) -> tuple[str, ...]:
        """Sorts the control plane first. The local node is usually its last, since its reboot ends the user's login."""
        local_rank = -1 if self.is_local_first else 1
        ranks = {self.local_node: local_rank}
        return tuple(sorted(set(names), key=lambda name: (name not in self.nodes, ranks.get(name, 0), name)))


@dataclass
class Plan:
    spec: MaintenanceSpec
    jobs: dict[str, Job] = field(default_factory=dict)
    #: What the user is shown.
    lines: list[str] = field(default_factory=list)
    #: If there are any, nothing may begin.
    obstacles: list[str] = field(default_factory=list)
    #: The node that the command upgrades itself, if any. The operation then begins by verifying that node.
    first_node: str = ""


def make_plan(
    request: MaintenanceSpec,
    packages: Sequence[Package],
    control_plane: ControlPlane,
    hosts: Mapping[str, HostFacts | str],
    snapshot: Snapshot,
) -> Plan:
    """Plans the requested operation. `hosts` has its nodes, each with its facts or with why they are unknown."""
    plan = Plan(request, obstacles=[error for error in hosts.values() if isinstance(error, str)])
    if snapshot.control_plane_problem:
        plan.obstacles.append(f"{snapshot.control_plane_problem}; see `skiff status`")
    known = {name: facts for name, facts in hosts.items() if isinstance(facts, HostFacts)}
    version = _choose_version(plan, packages, known) if request.type == "Upgrade" else ""
    min_redundant = 2 if control_plane.has_external_datastore else 3
    for name in control_plane.order(known):
        facts = known[name]
        title = f"{name} ({'control plane' if name in control_plane.nodes else 'worker'})"
        if facts.obstacle:
            plan.obstacles.append(f"node {name}: {printable(facts.obstacle)}")
        is_first = control_plane.is_local_first and name == control_plane.local_node
        if version and facts.running_version == version and not is_first:
            plan.lines.append(f"{title}: runs {version} already")
            continue
        package = next((p for p in packages if (p.format, p.architecture) == (facts.format, facts.architecture)), None)
        plan.jobs[name] = Job(request.type, version, package)
        plan.obstacles += _host_obstacles(name, facts, package, needs_package=bool(packages))
        plan.lines.append(f"{title}: {f'upgrade to {version}' if request.type == 'Upgrade' else 'reboot'}")
        if is_first:
            plan.first_node = name
            plan.lines.append("  its files were replaced, so this command upgrades it; stay logged in meanwhile")
        if name in control_plane.nodes and len(control_plane.nodes) < min_redundant:
            plan.lines.append(f"  downtime: the API, since there are fewer than {min_redundant} control-plane nodes")
        if request.type == "Reboot":
            _plan_drain(plan, name, snapshot)
    plan.spec = replace(request, nodes=tuple(plan.jobs), version=version)
    plan.obstacles = list(dict.fromkeys(plan.obstacles))
    return plan


def _choose_version(plan: Plan, packages: Sequence[Package], hosts: Mapping[str, HostFacts]) -> str:
    if packages:
        versions = {package.version for package in packages}
        if len(versions) > 1 or len({(p.format, p.architecture) for p in packages}) < len(packages):
            plan.obstacles.append("pass one package for each architecture, all of the same version")
    else:
        versions = {facts.installed_version for facts in hosts.values()}
        if len(versions) > 1 or "" in versions:
            found = ", ".join(f"{facts.installed_version or 'none'} on {name}" for name, facts in hosts.items())
            plan.obstacles.append(f"install the same version on each node, or pass a package; there is {found}")
    return max(versions, default="")


def _host_obstacles(name: str, facts: HostFacts, package: Package | None, needs_package: bool) -> Iterator[str]:
    if needs_package and facts.format is None:
        yield f"node {name} does not run from a package; install that there, and run `skiff upgrade`, once"
    elif needs_package and package is None:
        yield f"node {name} needs the .{facts.format} for {facts.architecture}; pass that file too"
    required = MIN_FREE_BYTES + (package.required_bytes if package else 0)
    if facts.free_bytes < required:
        yield f"node {name} has {facts.free_bytes // 10**6} MB free, but needs {required // 10**6} MB; free some space"


def _protects_unready(budget: Obj, pod: Obj) -> bool:
    """Returns whether a PodDisruptionBudget forbids the eviction of a pod although that is not Ready (KEP-3017)."""
    if pod["status"].get("phase") == "Pending" or is_terminating(pod):
        return False
    status = budget.get("status", {})
    is_met = status.get("currentHealthy", 0) >= status.get("desiredHealthy", 0) > 0
    return not is_met and budget["spec"].get("unhealthyPodEvictionPolicy") != "AlwaysAllow"


def _plan_drain(plan: Plan, name: str, snapshot: Snapshot) -> None:
    if snapshot.nodes.get(name, {}).get("spec", {}).get("unschedulable"):
        plan.lines.append("  it is cordoned, and stays so")
    pods = snapshot.drainable_pods(name)
    reasons = {uid_of(pod): snapshot.reason_to_stay(pod) for pod in pods}
    for pod in pods:
        workload = snapshot.workloads.get(snapshot.workload_id(pod))
        if reason := reasons[uid_of(pod)]:
            plan.lines.append(f"  downtime: pod {key_of(pod)} stops in place, since {reason}")
        elif workload and is_serving(pod) and workload.ready() == 1:
            plan.lines.append(f"  downtime: pod {key_of(pod)} is evicted, and has no other Ready replica")
    if evicted := sum(not reason for reason in reasons.values()):
        plan.lines.append(f"  pods that move to other nodes: {evicted}")
    for budget, matching in snapshot.budgets_of(pods):
        selected = list(filter(is_serving, matching))
        if not (selected or any(_protects_unready(budget, pod) for pod in matching if not reasons[uid_of(pod)])):
            continue
        title = f"PodDisruptionBudget {key_of(budget)}"
        status = budget.get("status", {})
        # Evicted pods leave one by one, but those that stay are down together.
        needed = max(1, sum(bool(reasons[uid_of(pod)]) for pod in selected))
        at_best = max(0, status.get("expectedPods", 0) - status.get("desiredHealthy", 0))
        if plan.spec.disableEviction:
            plan.lines.append(f"  {title} is ignored")
        elif needed > at_best:
            plan.obstacles.append(
                f"{title} can never be met: it lets {at_best} of its pods be down, and node {name} needs {needed}; "
                f"add replicas or change it. {OVERRIDE}"
            )
        elif needed > status.get("disruptionsAllowed", 0):
            plan.lines.append(f"  waits for {title}, some of whose pods are not Ready")
