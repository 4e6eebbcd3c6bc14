"""The installations that a lab can have. Containers and network namespaces make the same ones."""

import os
from dataclasses import dataclass, replace

#: The first three octets of all addresses.
DEFAULT_NET = "10.91.7"
#: Workers' last octets start at 100; this machine has 254.
MAX_WORKERS = 150


@dataclass(frozen=True)
class Installation:
    """A lab's topology.

    `etcd_hosts` counts external etcd members, run by `etcd_binary`; with 0, etcd is stacked on the control-plane nodes.
    """

    control_planes: int = 1
    etcd_hosts: int = 0
    workers: int = 2
    etcd_binary: str = "skiff"


INSTALLATIONS = {
    "single": Installation(workers=0),
    "workers": Installation(),
    "stacked": Installation(control_planes=3),
    "external": Installation(control_planes=3, etcd_hosts=1, workers=1),
    "full": Installation(control_planes=3, etcd_hosts=3),
    "etcd": Installation(etcd_hosts=1, workers=1, etcd_binary="etcd"),
}


def get_installation(name: str, workers: str = "") -> Installation:
    """Returns the named topology; `workers` overrides its number of workers. Raises ValueError for invalid input."""
    if name not in INSTALLATIONS:
        raise ValueError(f"unknown lab '{name}'; available: {', '.join(INSTALLATIONS)}")
    if workers and not workers.isdecimal():
        raise ValueError(f"WORKERS={workers} is not a number")
    if workers and int(workers) > MAX_WORKERS:
        raise ValueError(f"WORKERS={workers}: a lab has addresses for {MAX_WORKERS}")
    topology = INSTALLATIONS[name]
    return replace(topology, workers=int(workers)) if workers else topology


def host_octets(topology: Installation) -> dict[str, int]:
    """Returns the last octet of each host's address, by host name."""
    kinds = {
        10: ["control-plane"]
        if topology.control_planes == 1
        else [f"cp-{n}" for n in range(1, topology.control_planes + 1)],
        20: [f"store-{n}" for n in range(1, topology.etcd_hosts + 1)],
        30: ["balancer"] if topology.control_planes > 1 else [],
        100: [f"worker-{n}" for n in range(1, topology.workers + 1)],
    }
    return {name: first + n for first, names in kinds.items() for n, name in enumerate(names)}


def network_prefix() -> str:
    return os.environ.get("LAB_NET") or DEFAULT_NET
