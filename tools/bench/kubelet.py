"""Compares skiff's kubelet and CRI shim with upstream's kubelet and containerd's CRI plugin. Needs root.

Both use the same apiserver and containerd, alternately. A step ends when its last pod is Ready or deleted. CPU under
"kubelet" includes the shim; "node" adds containerd, runc and the pods.
"""

import argparse
import asyncio
import time
from collections.abc import Awaitable, Callable
from contextlib import AbstractContextManager, suppress
from typing import NamedTuple

import uvloop

from apimachinery.errors import StatusError
from component_base.processes import cpu_seconds
from kubeclient.rest import MERGE_PATCH, RestClient
from tests.e2e.cluster import is_ready
from tools.bench import comparison
from tools.bench.applications import PODS
from tools.bench.cluster import proportional_memory
from tools.bench.control_plane import NO_HEARTBEATS, ControlPlane
from tools.bench.controllers import DEPLOYMENTS, rolled_out
from tools.bench.kubelets import Agents, context_switches, ours, upstream
from tools.bench.lean_http import LeanConnection, opened, send
from tools.bench.node_environment import NodeEnvironment, load_images, prepared
from tools.bench.probed_pods import ProbeServer, pod_spec, watched
from tools.bench.simulated_nodes import SENDERS, make_namespace, now

#: As `--only` calls them, in their order.
PARTS = ("few", "full", "rolled")
#: How often a round starts one pod, and how often it starts a few.
SINGLE, FEW = 5, 3
#: A kubelet has more to do right after its start.
SETTLING = 10.0
#: Duration of the idle measurement.
IDLE_SECONDS = 60.0
START_SECONDS = 60.0
IDLE_ROWS = (
    "idle: kubelet, % of a core",
    "idle: node, % of a core",
    "idle: kubelet, MB",
    "idle: kubelet, wake-ups/s",
)
Start = Callable[[], AbstractContextManager[Agents]]


class Sizes(NamedTuple):
    """Numbers of pods."""

    few: int
    many: int
    full: int
    rolled: int


class Step(NamedTuple):
    seconds: float
    kubelet_cpu: float
    node_cpu: float


class IdleUsage(NamedTuple):
    """A full node whose pods only answer their probes. CPU in per cent of a core."""

    kubelet_cpu: float
    node_cpu: float
    megabytes: float
    wakeups: float


class RoundResult(NamedTuple):
    steps: dict[str, Step]
    #: Only of the part in which the node is full.
    rest: IdleUsage | None
    latest_probe: float
    restarts: int


class Bench:
    """Runs all steps with one of the two kubelets."""

    def __init__(
        self, node: str, environment: NodeEnvironment, client: RestClient, probes: ProbeServer, sizes: Sizes
    ) -> None:
        self._node, self._ground, self._client, self._probes, self._sizes = node, environment, client, probes, sizes
        self._made = 0

    async def run_round(self, agents: Agents, part: str) -> RoundResult:
        self._agents = agents
        await self._registered()
        async with watched(self._client) as self._pods:
            await asyncio.sleep(SETTLING)
            steps, found = await {"few": self._few, "full": self._full, "rolled": self._rolled}[part]()
            return RoundResult(steps, found, self._probes.latest, self._pods.restarts)

    async def _few(self) -> tuple[dict[str, Step], None]:
        singles, some, ended = [], [], []
        for _ in range(SINGLE):
            singles.append(await self._created(1))
            await self._clear()
        few = self._sizes.few
        for _ in range(FEW):
            some.append(await self._created(few))
            ended.append(await self._measured(self._clear()))
        results = {"1 pod": singles, f"{few} pods": some, f"{few} deleted": ended}
        return {name: Step(*comparison.medians(steps)) for name, steps in results.items()}, None

    async def _full(self) -> tuple[dict[str, Step], IdleUsage]:
        many, full = self._sizes.many, self._sizes.full
        steps = {f"{many} pods": await self._created(many)}
        await self._created(full - many)
        await asyncio.sleep(IDLE_SECONDS / 2)
        before = self._agents.total(context_switches)
        elapsed, kubelet, node = await self._measured(asyncio.sleep(IDLE_SECONDS))
        wakeups, megabytes = self._agents.total(context_switches) - before, self._agents.total(proportional_memory)
        idle_usage = IdleUsage(kubelet / elapsed * 100, node / elapsed * 100, megabytes, wakeups / elapsed)
        steps[f"{full} deleted"] = await self._measured(self._clear())
        return steps, idle_usage

    async def _rolled(self) -> tuple[dict[str, Step], None]:
        """A Deployment's pods are replaced, a quarter more or less at a time."""
        count, pod = self._sizes.rolled, pod_spec(self._node, self._probes.port)
        since = await now(self._client, DEPLOYMENTS)
        labels = {"app": "rolled"}
        template = {"metadata": {"labels": labels}, "spec": pod}
        spec = {"replicas": count, "selector": {"matchLabels": labels}, "template": template}
        await self._client.create(DEPLOYMENTS, {"metadata": {"name": "rolled"}, "spec": spec})
        await rolled_out(self._client, since, {"rolled"})
        since = await now(self._client, DEPLOYMENTS)
        measurement = await self._measured(self._update_template(since))
        await self._client.delete(f"{DEPLOYMENTS}/rolled", {"propagationPolicy": "Background"})
        await self._pods.until(lambda: not self._pods.ready)
        return {f"{count} updated": measurement}, None

    async def _update_template(self, since: str) -> None:
        patch = {"spec": {"template": {"metadata": {"annotations": {"version": "2"}}}}}
        await self._client.patch(f"{DEPLOYMENTS}/rolled", patch, MERGE_PATCH)
        await rolled_out(self._client, since, {"rolled"})

    async def _registered(self) -> None:
        """Waits until the node is Ready."""
        with suppress(TimeoutError):
            async with asyncio.timeout(START_SECONDS):
                while True:
                    with suppress(StatusError):
                        if is_ready(await self._client.get(f"/api/v1/nodes/{self._node}")):
                            return
                    await asyncio.sleep(0.2)
        raise SystemExit(f"The node {self._node} does not become Ready:\n{self._agents.log_tails()}")

    async def _measured(self, work: Awaitable[None]) -> Step:
        kubelet, node, start_time = self._agents.total(cpu_seconds), self._ground.cpu(), time.monotonic()
        await work
        elapsed = time.monotonic() - start_time
        return Step(elapsed, self._agents.total(cpu_seconds) - kubelet, self._ground.cpu() - node)

    async def _created(self, count: int) -> Step:
        async with opened(self._client.config, min(count, SENDERS)) as senders:
            return await self._measured(self._create(senders, count))

    async def _create(self, senders: list[LeanConnection], count: int) -> None:
        names = [f"{self._node}-{self._made + number}" for number in range(count)]
        self._made += count
        pods = [{"metadata": {"name": name}, "spec": pod_spec(self._node, self._probes.port, name)} for name in names]
        await send(senders, count, lambda connection, number: connection.prepared("POST", PODS, pods[number]))
        await self._pods.until(lambda: all(self._pods.ready.get(name) for name in names))

    async def _clear(self) -> None:
        await self._client.delete(PODS)
        await self._pods.until(lambda: not self._pods.ready)


async def measure(
    environment: NodeEnvironment, plane: ControlPlane, sides: dict[str, Start], args: argparse.Namespace
) -> None:
    sizes = Sizes(*(max(1, round(count * args.scale)) for count in (20, 100, 110, 50)))
    await load_images(environment)
    async with RestClient(plane.config) as client:
        await make_namespace(client, "bench")
        for part in args.only or PARTS:
            results: dict[str, list[RoundResult]] = {name: [] for name in sides}
            for name, start in list(sides.items()) * args.rounds:
                async with ProbeServer().serving() as probes:
                    with start() as agents:
                        bench = Bench(name, environment, client, probes, sizes)
                        results[name].append(await bench.run_round(agents, part))
            report(results)


def report(found: dict[str, list[RoundResult]]) -> None:
    sides = list(found.values())
    head = f"{'seconds':>10}{'kubelet':>9}{'node':>8}"
    print(f"{'':16}{'':8}" + "".join(f"{name:27}" for name in found) + ("ratios" if len(sides) == 2 else ""))
    print(f"{'':16}" + head * len(sides) + (f"{'time':>10}{'kubelet':>9}{'node':>8}" if len(sides) == 2 else ""))
    for name in sides[0][0].steps:
        rows = [comparison.medians(round_.steps[name] for round_ in side) for side in sides]
        print(f"{name:16}" + "".join(f"{a:10.2f}{b:9.2f}{c:8.2f}" for a, b, c in rows) + _ratios(rows, (10, 9, 8)))
    latest = [max(round_.latest_probe for round_ in side) for side in sides]
    restarts = [max(round_.restarts for round_ in side) for side in sides]
    rests = [comparison.medians(round_.rest for round_ in side if round_.rest) for side in sides if side[0].rest]
    for label, values in zip(IDLE_ROWS, zip(*rests, strict=True), strict=False):
        print(f"{label:34}" + "".join(f"{value:10.1f}" for value in values) + _ratios([[v] for v in values], (10,)))
    print(f"{'latest probe, s late':34}" + "".join(f"{value:10.2f}" for value in latest))
    print(f"{'restarts of a pod':34}" + "".join(f"{value:10}" for value in restarts) + "\n", flush=True)


def _ratios(rows: list[list[float]], widths: tuple[int, ...]) -> str:
    if len(rows) != 2:
        return ""
    return "".join(f"{a / b if b else 0:{width}.2f}" for a, b, width in zip(*rows, widths, strict=True))


def main() -> None:
    parser = comparison.argument_parser(__doc__)
    parser.add_argument("--only", choices=PARTS, action="append", help="a part; may be repeated")
    parser.add_argument("--scale", type=float, default=1.0, help="0.1 takes a tenth of the pods, for a quick look")
    args = parser.parse_args()
    print(f"Median of {args.rounds} rounds; kubelet and node: seconds of CPU\n", flush=True)
    with prepared() as environment, ControlPlane(environment.directory / "plane", None) as plane:
        plane.start_controllers(NO_HEARTBEATS)  # none while a kubelet waits for its next round
        sides: dict[str, Start] = {"ours": lambda: ours(environment, plane)}
        if args.upstream is not None:
            sides["upstream"] = lambda: upstream(environment, plane, args.upstream / "kubelet")
        uvloop.run(measure(environment, plane, sides, args))
