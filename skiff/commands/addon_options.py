"""The options of `skiff up` and `skiff join` for replacing add-ons, and for standard paths."""

import click

from contracts.addons import ADDONS

#: The names of k3s and of the usual replacements.
_OTHER_NAMES = {
    "coredns": "dns",
    "flannel": "cni",
    "local-storage": "storage",
    "metrics": "metrics-api",
    "metrics-server": "metrics-api",
    "networkpolicy": "network-policy",
    "servicelb": "load-balancer",
    "traefik": "ingress",
}


def parse_addon_names(_context: click.Context, _option: click.Parameter, values: tuple[str, ...]) -> tuple[str, ...]:
    names = {_OTHER_NAMES.get(name, name) for name in " ".join(values).replace(",", " ").lower().split()}
    if unknown := sorted(names - ADDONS.keys()):
        raise click.BadParameter(f"there is no add-on {unknown[0]!r}; choose from: {', '.join(ADDONS)}")
    return tuple(sorted(names))


DISABLE = click.option(
    "--disable",
    "disabled_addons",
    multiple=True,
    metavar="ADDONS",
    callback=parse_addon_names,
    help=f"Add-ons to disable in the whole cluster, comma-separated or repeated: {', '.join(ADDONS)}. "
    "Persists until replaced; '' enables all. `skiff addons` changes single ones.",
)
STANDARD_PATHS = click.option(
    "--standard-paths/--no-standard-paths",
    default=None,
    help="Use /var/lib/kubelet, /etc/kubernetes/manifests, /etc/crictl.yaml and /run/netns where they are free. "
    "On by default for the nodes of new clusters, except with --state-dir.",
)
STANDARD_CONTAINERD_SOCKET = click.option(
    "--standard-containerd-socket/--no-standard-containerd-socket",
    default=None,
    help="Link /run/containerd/containerd.sock to this node's containerd, for node agents. Off by default, since "
    "Docker needs that path.",
)
CNI_CHAINING = click.option(
    "--cni-chaining/--no-cni-chaining",
    default=None,
    help="Let Multus and chained CNI plugins extend this node's pod network, for example with an interface on the LAN. "
    "Off by default.",
)
