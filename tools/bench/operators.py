"""Measures what operators and GitOps tools request of an apiserver, and how long another client waits meanwhile.

The objects are those of kube-prometheus, whose CRDs are among the largest in common use. Each round starts a new
control plane. Four connections send each workload, while another process gets a Namespace every 10 ms.
"""

import asyncio
import multiprocessing
import time
from collections.abc import Iterator
from functools import partial
from multiprocessing.connection import Connection
from pathlib import Path
from typing import NamedTuple

import uvloop
import yaml

from apimachinery import Obj
from apimachinery.decode import JSON
from apiserver.verbs.patch import APPLY, MERGE
from kubeclient.kubeconfig import KubeConfig
from tools.bench import comparison, lean_http
from tools.bench.control_plane import started

GROUP = "/apis/monitoring.coreos.com"
OPENAPI_PROTOBUF = "application/com.github.proto-openapi.spec.v2@v1.0+protobuf"
PROBE_INTERVAL_SECONDS = 0.01


class Request(NamedTuple):
    method: str
    path: str
    body: Obj | None = None
    content_type: str = JSON
    accept: str = JSON


class Workload(NamedTuple):
    name: str
    requests: list[Request]
    connections: int = 4
    #: The pause afterwards, in which controllers react. It counts for the other client's wait, not for the duration.
    settle_seconds: float = 0.0


class ManifestLoader(yaml.CSafeLoader):
    """Reads a bare `=` as a string, as Kubernetes does; Alertmanager's CRD has one in an enum."""


ManifestLoader.add_constructor("tag:yaml.org,2002:value", lambda _, node: node.value)


def load(manifests: Path, pattern: str) -> list[Obj]:
    """Returns the objects of the files that match the glob `pattern`. Exits if there are none."""
    paths = sorted(manifests.glob(pattern))
    if not paths:
        raise SystemExit(f"{manifests} has no {pattern}; pass the `manifests` directory of kube-prometheus")
    return [yaml.load(path.read_text(), ManifestLoader) for path in paths]


def object_path(obj: Obj) -> str:
    kind, metadata = obj["kind"].lower(), obj["metadata"]
    root = "apis" if "/" in obj["apiVersion"] else "api"
    namespace = f"/namespaces/{metadata['namespace']}" if "namespace" in metadata else ""
    plural = kind + ("es" if kind.endswith("s") else "s")
    return f"/{root}/{obj['apiVersion']}{namespace}/{plural}/{metadata['name']}"


def apply_all(objects: list[Obj], query: str = "") -> list[Request]:
    return [Request("PATCH", f"{object_path(obj)}?fieldManager=bench&force=true{query}", obj, APPLY) for obj in objects]


def copies(objects: list[Obj], count: int) -> list[Obj]:
    return [
        obj | {"metadata": obj["metadata"] | {"name": f"{obj['metadata']['name']}-{number}"}}
        for number in range(count)
        for obj in objects
    ]


def make_workloads(manifests: Path) -> Iterator[Workload]:
    """Yields the workloads in order: later ones need the objects of earlier ones."""
    setup = apply_all(load(manifests, "setup/*.yaml"))
    yield Workload("install CRDs", setup, settle_seconds=3.0)
    yield Workload("apply unchanged CRDs", setup)
    documents = [Request("GET", f"/openapi/v3{GROUP}/{version}") for version in ("v1", "v1alpha1")]
    yield Workload("first OpenAPI v3", documents, connections=1)
    yield Workload("first OpenAPI v2, protobuf", [Request("GET", "/openapi/v2", accept=OPENAPI_PROTOBUF)])

    rules = copies(load(manifests, "*prometheusRule.yaml"), 25)
    yield Workload("create PrometheusRules", apply_all(rules))
    yield Workload("dry-run apply of unchanged rules", apply_all(rules, "&dryRun=All"))

    servers = copies(load(manifests, "prometheus-prometheus.yaml"), 200)
    yield Workload("create Prometheuses", apply_all(servers))
    status = {"availableReplicas": 1, "unavailableReplicas": 1, "updatedReplicas": 1, "paused": False}
    patches = [
        Request("PATCH", f"{object_path(server)}/status", {"status": status | {"replicas": replicas}}, MERGE)
        for replicas in range(3)
        for server in servers
    ]
    yield Workload("patch their status", patches)

    scaled_down = [obj | {"spec": obj["spec"] | {"replicas": 0}} for obj in load(manifests, "*-deployment.yaml")]
    deployments = apply_all(copies(scaled_down, 30))
    yield Workload("create Deployments", deployments, settle_seconds=5.0)
    yield Workload("apply unchanged Deployments", deployments * 2)

    yield Workload("list rules", [Request("GET", f"{GROUP}/v1/prometheusrules")] * 20)
    yield Workload("list CRDs", [Request("GET", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions")] * 12)


def probe(config: KubeConfig, parent: Connection) -> None:
    """Gets a Namespace repeatedly. Responds to each message with the longest wait since the last one, in seconds."""

    async def run() -> None:
        async with lean_http.opened(config, 1) as (connection,):
            request = connection.prepared("GET", "/api/v1/namespaces/default")
            longest = 0.0
            while True:
                start_time = time.monotonic()
                await connection.exchange(request)
                longest = max(longest, time.monotonic() - start_time)
                if parent.poll(PROBE_INTERVAL_SECONDS):
                    parent.recv()
                    parent.send(longest)
                    longest = 0.0

    uvloop.run(run())


async def run_workload(config: KubeConfig, workload: Workload, prober: Connection) -> tuple[float, float]:
    """Returns the duration in seconds, and the other client's longest wait in milliseconds."""

    def take_longest_wait() -> float:
        prober.send(None)
        return prober.recv() * 1000

    async with lean_http.opened(config, workload.connections) as senders:
        prepared = [senders[0].prepared(*request) for request in workload.requests]
        take_longest_wait()
        start_time = time.monotonic()
        await lean_http.send(senders, len(prepared), lambda _, number: prepared[number])
        seconds = time.monotonic() - start_time
        await asyncio.sleep(workload.settle_seconds)
        return seconds, take_longest_wait()


def measure(workloads: list[Workload], upstream: Path | None) -> list[tuple[float, float]]:
    """Runs the workloads on a new control plane, and returns the results of `run_workload`."""
    with started(upstream) as plane:
        prober, child_end = multiprocessing.Pipe()
        process = multiprocessing.Process(target=probe, args=(plane.config, child_end))
        process.start()
        child_end.close()  # so that a failed probe raises EOFError here
        plane.callback(process.join)
        plane.callback(process.kill)
        time.sleep(2.0)  # components still load what they need
        return [uvloop.run(run_workload(plane.config, workload, prober)) for workload in workloads]


def main() -> None:
    parser = comparison.argument_parser(__doc__, rounds=3)
    parser.add_argument("--manifests", type=Path, required=True, help="the `manifests` directory of kube-prometheus")
    parser.add_argument("--first", type=int, metavar="N", help="run only the first N workloads")
    args = parser.parse_args()
    workloads = list(make_workloads(args.manifests))[: args.first]
    sides = comparison.run_rounds(args, partial(measure, workloads))
    print(f"Median of {args.rounds} rounds: duration, and the other client's longest wait with its range\n")
    print(f"{'requests':42}{'ours':36}" + f"{'upstream':36}ratios" * (len(sides) - 1))
    for number, workload in enumerate(workloads):
        row = f"{len(workload.requests):<5}{workload.name:34}"
        medians = [comparison.medians(round_[number] for round_ in side) for side in sides]
        for side, (seconds, wait) in zip(sides, medians, strict=True):
            waits = [round_[number][1] for round_ in side]
            row += f"{seconds:8.3f} s{wait:6.0f} ms ({min(waits):.0f} to {max(waits):.0f})".ljust(36)
        print(row + comparison.ratios(medians, 0, 1))
