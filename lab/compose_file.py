"""Prints the compose file of a lab: `python -m lab.compose_file LAB WORKERS [--unprivileged]`. `compose.sh` calls it.

What it prints is JSON, and so YAML, with keys that docker-compose 1.29 and compose v2 know.
"""

import json
import os
import sys
from typing import Any

from lab.installations import Installation, installation, net, numbers

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
WORK = f"{ROOT}/build/lab"
#: For hosts that forbid `privileged`, e.g. because CAP_SYS_RESOURCE is out of their bounds. The paths of /proc and /sys
#: that docker hides are opened by the image's start script: compose 1.29 has no option for it.
CONFINED = {
    "privileged": False,
    "cap_add": ["ALL"],
    "cap_drop": ["SYS_RESOURCE"],
    "security_opt": ["seccomp=unconfined", "apparmor=unconfined"],
}
CGROUPS = "/sys/fs/cgroup:/sys/fs/cgroup:rw"


def hosts(made: Installation) -> dict[str, str]:
    """Address of each host by name."""
    return {name: f"{net()}.{number}" for name, number in numbers(made).items()}


def compose_file(made: Installation, unprivileged: bool = False) -> dict[str, Any]:
    found = hosts(made)
    services = {name: service(name, address, made, found) for name, address in found.items()}
    for each in services.values() if unprivileged else ():
        each.update(CONFINED)
        each["volumes"] = [*each["volumes"], CGROUPS]
    entrance = services["balancer" if "balancer" in services else "control-plane"]
    entrance["ports"] = [f"127.0.0.1:{os.environ.get('LAB_PORT', '16443')}:6443"]
    return {
        "version": "3.8",
        "services": services,
        "volumes": {name: {} for name in found if name != "balancer"},
        "networks": {"nodes": {"driver": "bridge", "ipam": {"config": [{"subnet": f"{net()}.0/24"}]}}},
    }


def service(name: str, address: str, made: Installation, found: dict[str, str]) -> dict[str, Any]:
    volumes = [f"{name}:/var/lib/skiff", "/lib/modules:/lib/modules:ro"]
    common: dict[str, Any] = {
        "image": "skiff.local/node",
        "privileged": True,
        "restart": "no",
        "stop_grace_period": "60s",
        "tmpfs": ["/run", "/tmp"],
        "hostname": name,
        "networks": {"nodes": {"ipv4_address": address}},
        "volumes": volumes,
    }
    if made.stores:
        volumes.append(f"{WORK}/certificates:/certificates:ro")
    stores = {store: at for store, at in found.items() if store.startswith("store-")}
    if name == "balancer":
        masters = " ".join(at for master, at in found.items() if master.startswith("master-"))
        return common | {"command": ["balancer"], "environment": {"MASTERS": masters}, "volumes": []}
    if name in stores:
        members = ",".join(f"{store}=https://{at}:2380" for store, at in stores.items())
        environment = {"STORE_ADDRESS": address, "STORE_MEMBERS": members, "STORE_PROGRAM": made.program}
        return common | {"command": ["store"], "environment": environment}
    if name not in ("control-plane", "master-1"):
        return common | {"command": ["joins"]}  # compose.sh runs `skiff join` on all other nodes.
    flags = ["--apiserver-name", name]
    if stores:
        urls = ",".join(f"https://{at}:2379" for at in stores.values())
        flags += ["--etcd-servers", urls, "--etcd-certificates", "/certificates"]
    return common | {"command": ["control-plane", *flags, *(["--no-pods"] if made.masters > 1 else [])]}


def main(arguments: list[str]) -> int:
    name, workers, *rest = arguments
    try:
        made = installation(name, workers)
    except ValueError as error:
        print(error, file=sys.stderr)
        return 1
    if rest == ["--hosts"]:
        for host, address in hosts(made).items():
            print(host, address)
    else:
        print(json.dumps(compose_file(made, "--unprivileged" in rest), indent=2))
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
