"""Prints the compose file of a lab: `python -m tools.lab.compose_file LAB WORKERS [--unprivileged]`. `compose.sh` calls
it.

What it prints is JSON, and so YAML, with keys that docker-compose 1.29 and compose v2 know.
"""

import json
import os
import sys
from pathlib import Path
from typing import Any

from skiff.container_cluster.nodes import STOP_SECONDS, UNPRIVILEGED_OPTIONS
from tools.lab.installations import Installation, get_installation, host_octets, network_prefix

ROOT = Path(__file__).resolve().parents[2]
WORK = f"{ROOT}/build/lab"
CGROUPS = "/sys/fs/cgroup:/sys/fs/cgroup:rw"


def host_addresses(topology: Installation) -> dict[str, str]:
    """Address of each host by name."""
    return {name: f"{network_prefix()}.{number}" for name, number in host_octets(topology).items()}


def compose_file(topology: Installation, unprivileged: bool = False) -> dict[str, Any]:
    addresses = host_addresses(topology)
    services = {name: service(name, address, topology, addresses) for name, address in addresses.items()}
    for definition in services.values() if unprivileged else ():
        definition.update(UNPRIVILEGED_OPTIONS, privileged=False)
        definition["volumes"] = [*definition["volumes"], CGROUPS]
    api_service = services["balancer" if "balancer" in services else "control-plane"]
    api_service["ports"] = [f"127.0.0.1:{os.environ.get('LAB_PORT', '16443')}:6443"]
    return {
        "version": "3.8",
        "services": services,
        "volumes": {name: {} for name in addresses if name != "balancer"},
        "networks": {"nodes": {"driver": "bridge", "ipam": {"config": [{"subnet": f"{network_prefix()}.0/24"}]}}},
    }


def service(name: str, address: str, topology: Installation, addresses: dict[str, str]) -> dict[str, Any]:
    volumes = [f"{name}:/var/lib/skiff", "/lib/modules:/lib/modules:ro"]
    common: dict[str, Any] = {
        "image": "skiff.local/node",
        "privileged": True,
        "restart": "no",
        "stop_grace_period": f"{STOP_SECONDS}s",
        "tmpfs": ["/run", "/tmp"],
        "hostname": name,
        "networks": {"nodes": {"ipv4_address": address}},
        "volumes": volumes,
    }
    if topology.etcd_hosts:
        volumes.append(f"{WORK}/certificates:/certificates:ro")
    stores = {store: ip for store, ip in addresses.items() if store.startswith("store-")}
    if name == "balancer":
        control_planes = " ".join(ip for host, ip in addresses.items() if host.startswith("cp-"))
        return common | {"command": ["balancer"], "environment": {"APISERVERS": control_planes}, "volumes": []}
    if name in stores:
        members = ",".join(f"{store}=https://{ip}:2380" for store, ip in stores.items())
        environment = {"STORE_ADDRESS": address, "STORE_MEMBERS": members, "STORE_PROGRAM": topology.etcd_binary}
        return common | {"command": ["etcd"], "environment": environment}
    if name not in ("control-plane", "cp-1"):
        return common | {"command": ["join"]}  # compose_join.py runs `skiff join` on all other nodes.
    flags = ["--apiserver-name", name]
    if stores:
        urls = ",".join(f"https://{ip}:2379" for ip in stores.values())
        flags += ["--etcd-servers", urls, "--etcd-certificates", "/certificates"]
    return common | {"command": ["control-plane", *flags, *(["--no-pods"] if topology.control_planes > 1 else [])]}


def main(arguments: list[str]) -> int:
    name, workers, *rest = arguments
    try:
        topology = get_installation(name, workers)
    except ValueError as error:
        print(error, file=sys.stderr)
        return 1
    if rest == ["--hosts"]:
        for host, address in host_addresses(topology).items():
            print(host, address)
    else:
        print(json.dumps(compose_file(topology, "--unprivileged" in rest), indent=2))
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
