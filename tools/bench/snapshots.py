"""Compares a copy of a snapshot with installing 50 CRDs and 500 objects again, in alternating rounds.

Both are timed from the request for a cluster until it has listed one kind and created one custom resource.
"""

import argparse
import statistics
import time
from contextlib import closing

from apimachinery import Obj
from skiff.testing import Cluster, ClusterFactory
from skiff.testing.containers import RootlessNode
from skiff.testing.fork_server import ForkServer

CRDS, OBJECTS = 50, 500


def crd(number: int) -> Obj:
    spec = {"type": "object", "properties": {f"field{index}": {"type": "string"} for index in range(20)}}
    schema = {"openAPIV3Schema": {"type": "object", "properties": {"spec": spec}}}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"kind{number}s.example.org"},
        "spec": {
            "group": "example.org",
            "scope": "Namespaced",
            "names": {"plural": f"kind{number}s", "kind": f"Kind{number}"},
            "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
        },
    }


def custom_resource(number: int) -> Obj:
    metadata = {"name": f"object-{number}"}
    return {
        "apiVersion": "example.org/v1",
        "kind": f"Kind{number % CRDS}",
        "metadata": metadata,
        "spec": {"field0": "x"},
    }


def install(cluster: Cluster) -> None:
    cluster.apply(*map(crd, range(CRDS)), *map(custom_resource, range(OBJECTS)))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    rounds = parser.parse_args().rounds
    seconds: dict[str, list[float]] = {"install": [], "copy": []}
    with closing(ForkServer()) as server:
        factory = ClusterFactory(lambda: server, RootlessNode)
        with factory() as cluster:
            install(cluster)
            snapshot = cluster.snapshot()
        for _ in range(rounds):
            for side, results in seconds.items():
                start = time.perf_counter()
                with factory(snapshot if side == "copy" else None) as cluster:
                    if side == "install":
                        install(cluster)
                    assert len(cluster.list("kind0s")) == OBJECTS // CRDS
                    cluster.create(custom_resource(OBJECTS))
                    results.append(time.perf_counter() - start)
                print(f"{side:8}{results[-1]:8.3f} s", flush=True)
    installed, copied = map(statistics.median, seconds.values())
    print(f"medians: install {installed:.3f} s, copy {copied:.3f} s, ratio {copied / installed:.3f}")


if __name__ == "__main__":
    main()
