"""Measures where applications and users wait on a node: `python -m tools.bench node`, as root.

  list      client-go lists 500 unchanged pods, compared with upstream's apiserver
  cli       `skiffctl get pods` as a whole process, compared with kubectl and with another skiffctl
  pull      an image pull over TLS, compared with the CRI plugin of the containerd in PATH
  slow-pull the same at 100 Mbit/s
  streams   exec, logs and port-forward, compared with a skiff cluster that uses that plugin

Each figure is the median of alternating runs. Everything runs in private network namespaces.
"""

import ctypes
import subprocess
from pathlib import Path

from cri_shim.linux_syscalls import NAMESPACES
from skiff.ctl.kubectl_wrapper import find_kubectl
from tools.bench import comparison
from tools.bench.node import clients, pulls, streams, table

PARTS = ("list", "cli", "pull", "slow-pull", "streams")


def main() -> None:
    parser = comparison.argument_parser(__doc__, rounds=5)
    parser.add_argument("--only", nargs="+", choices=PARTS, default=PARTS)
    parser.add_argument("--list-pods", type=Path, help="the binary of tools/bench/node/list_pods.go")
    parser.add_argument("--kubectl", default=find_kubectl())
    parser.add_argument("--baseline", help="the skiffctl of another version")
    parser.add_argument("--scale", type=float, default=1.0, help="a factor for the sizes of the image and the streams")
    arguments = parser.parse_args()
    if not arguments.kubectl and {"cli", "streams"} & set(arguments.only):
        parser.error("kubectl is not in PATH; pass --kubectl")
    if ctypes.CDLL(None).unshare(NAMESPACES["net"]):
        parser.error("cannot create a network namespace; run this as root")
    # Upstream's apiserver needs an interface with a default route.
    network = ["link set lo up", "link add eth0 up type veth peer name end", "link set end up"]
    network += ["address add 192.0.2.1/24 dev eth0", "route add default via 192.0.2.2"]
    subprocess.run(["ip", "-batch", "-"], input="\n".join(network), text=True, check=True)
    table.print_header()
    if "list" in arguments.only and arguments.list_pods:
        clients.measure_lists(arguments.list_pods.resolve(), arguments.upstream, arguments.rounds)
    elif "list" in arguments.only:
        print("client-go list: skipped, since it needs --list-pods")
    if "cli" in arguments.only:
        clients.measure_commands(arguments.kubectl, arguments.baseline, arguments.rounds)
    if rates := [rate for part, rate in (("pull", 0), ("slow-pull", 100)) if part in arguments.only]:
        pulls.measure(rates, arguments.scale, arguments.rounds)
    if "streams" in arguments.only:
        streams.measure(arguments.kubectl, arguments.scale, arguments.rounds)
