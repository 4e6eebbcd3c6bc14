"""The topologies of a lab in network namespaces, which are those of the Compose files in deploy/lab."""

import os
from dataclasses import dataclass, replace
from pathlib import Path

import yaml

ROOT = Path(__file__).resolve().parents[2]
COMPOSE_FILES = {
    "single": ROOT / "deploy/lab/single.yaml",
    "workers": ROOT / "compose.yaml",
    "stacked": ROOT / "deploy/lab/stacked.yaml",
    "external": ROOT / "deploy/lab/external.yaml",
    "full": ROOT / "deploy/lab/full.yaml",
}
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


def _read_compose_file(path: Path) -> Installation:
    """Counts the services of each role that start without a profile."""
    services = yaml.safe_load(path.read_text())["services"]
    roles = [name.rstrip("-0123456789") for name, service in services.items() if "profiles" not in service]
    return Installation(roles.count("control-plane"), roles.count("etcd"), roles.count("worker"))


INSTALLATIONS = {name: _read_compose_file(path) for name, path in COMPOSE_FILES.items()}
INSTALLATIONS["etcd"] = Installation(etcd_hosts=1, workers=1, etcd_binary="etcd")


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
