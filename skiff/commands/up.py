"""`skiff up`: creates and starts a cluster that is ready for use."""

import asyncio
import os
import shutil
import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import click
import msgspec

from component_base.clock import SystemClock
from component_base.rpc import RpcError
from cri_shim.entry import check_docker
from cri_shim.images.built_in import TOOLBOX_IMAGE
from skiff.cluster import workflow
from skiff.cluster.backup import volume_data
from skiff.cluster.backup.journal import check_finished
from skiff.cluster.config import plan, settings, user_kubeconfig
from skiff.cluster.config.settings import DEFAULT_STATE, ClusterSettings, Layout, SettingsError
from skiff.cluster.config.user_kubeconfig import CONTEXT
from skiff.cluster.host import cidrs, node_ip, preflight
from skiff.cluster.phases import startup
from skiff.cluster.pki import encryption, external_etcd
from skiff.cluster.pki.bootstrap_tokens import parse_ttl
from skiff.cluster.supervisor import launch
from skiff.commands.conventions import STATE_DIR, Progress, stop

#: Seconds for --history.
SHORTEST_HISTORY, LONGEST_HISTORY = 60, 86_400
#: Only a checkout has it.
SAMPLE = Path(__file__).parents[2] / "deploy/samples/hello.yaml"


def _mirrors(_context: click.Context, _option: click.Parameter, given: tuple[str, ...]) -> dict[str, str]:
    for one in given:
        if "=" not in one:
            raise click.BadParameter(f"{one!r} must look like docker.io=https://mirror.example:5000")
    return dict(one.split("=", 1) for one in given)


REGISTRY_MIRROR = click.option(
    "--registry-mirror",
    "registry_mirrors",
    multiple=True,
    metavar="HOST=URL",
    callback=_mirrors,
    help="Pull this node's images of registry HOST from URL instead; may be repeated. `HOST=` removes the mirror.",
)
EXTRA_CONFIG = click.option(
    "--extra-config",
    "extra",
    multiple=True,
    metavar="COMPONENT.FLAG=VALUE",
    help="Pass an extra flag to a component; may be repeated. Persists until replaced; '' removes all extra flags.",
)
NODE_IP = (
    "IP address of this node, or one of each IP family; it is waited for and never replaced. By default, or with "
    "`auto`: the source address of the route to --server, or of the default route."
)
PODS = click.option(
    "--pods/--no-pods",
    default=None,
    help="With --no-pods, this host runs only the control plane: no kubelet and no container runtime.",
)


@click.command(short_help="Create or start the cluster on this host.")
@STATE_DIR
@click.option("--node-name", help="Name of this node. Default: the hostname.")
@click.option("--node-ip", help=NODE_IP)
@click.option("--service-cidr", help="Service CIDR, or two for dual-stack. Default: 10.96.0.0/16.")
@click.option("--pod-cidr", help="Pod CIDR, or two for dual-stack. Default: 10.244.0.0/16.")
@click.option("--cluster-domain", help="DNS domain of the cluster. Default: cluster.local.")
@click.option("--apiserver-port", type=click.IntRange(1, 65535), help="Port of the apiserver. Default: 6443.")
@click.option(
    "--apiserver-name", "extra_names", multiple=True, help="Extra DNS name or IP (SAN) for the apiserver's certificate."
)
@click.option("--etcd-servers", help="URLs of an external etcd cluster, comma-separated.")
@click.option(
    "--etcd-certificates",
    type=click.Path(path_type=Path, file_okay=False, exists=True),
    help="Directory with ca.crt, client.crt and client.key for --etcd-servers; `skiff certs store` generates one.",
)
@click.option(
    "--container-runtime",
    type=click.Choice(["shim", "containerd", "docker"]),
    help="Container runtime. `shim` (default): skiff's CRI shim on containerd. `docker`: the shim on this host's "
    "Docker. `containerd`: containerd's built-in CRI plugin.",
)
@PODS
@click.option(
    "--volumes-dir",
    type=click.Path(file_okay=False, resolve_path=True),
    help="Directory for `standard` volumes of a new cluster. `skiff volumes move` changes it later, on any node.",
)
@REGISTRY_MIRROR
@click.option(
    "--load-balancer-pool",
    metavar="ADDRESSES",
    help="Addresses for Services of type LoadBalancer: FIRST-LAST or a CIDR, comma-separated; '' uses the node IPs.",
)
@click.option(
    "--history",
    metavar="DURATION",
    help="How long to keep past versions of objects, for `skiffctl history` and the dashboard. Default: 5m; longer "
    "uses more memory. Set it on each control-plane node; nodes that join later inherit it.",
)
@click.option(
    "--classic-tokens/--no-classic-tokens",
    default=None,
    help="Give ServiceAccount kube-system/default a long-lived token and read access, for the README's curl recipe. "
    "On by default, except for new clusters with --no-pods. Pass it on each control-plane node.",
)
@click.option(
    "--metrics",
    type=click.Choice(["host", "pods"]),
    help="Who can scrape metrics from the scheduler, controller manager and kube-proxy. `host`: localhost only. "
    "`pods`: also pods with RBAC permission. Set it on each node; nodes that join later inherit it.",
)
@click.option(
    "--profile",
    type=click.Choice(["default", "hardened"]),
    help="Security profile. `hardened`: no anonymous access, an audit log, Pod Security, default seccomp and no "
    "long-lived token. Pass it on each existing node; nodes that join later inherit it.",
)
@EXTRA_CONFIG
@click.option(
    "--accept-storage-changes",
    is_flag=True,
    help="Start even if a disk or the volumes directory is missing, because you moved the data or they are lost.",
)
@click.option("--wait/--no-wait", default=True, show_default=True, help="Wait until the node is Ready.")
@click.option("--foreground", is_flag=True, help="Run the supervisor in the foreground, as the systemd unit does.")
@click.option(
    "--kubeconfig/--no-kubeconfig",
    "write_context",
    default=True,
    show_default=True,
    help="Add the context `skiff` to your kubeconfig and make it current.",
)
def up(
    state_dir: Path,
    apiserver_port: int | None,
    etcd_servers: str | None,
    etcd_certificates: Path | None,
    load_balancer_pool: str | None,
    history: str | None,
    extra: tuple[str, ...],
    wait: bool,
    foreground: bool,
    accept_storage_changes: bool,
    write_context: bool,
    **flags: Any,
) -> None:
    """Start the cluster on this host, creating it if needed.

    The components run in the background under a supervisor. The command returns when the cluster is ready.
    """
    clock, layout = SystemClock(), Layout.of(state_dir)
    progress = Progress(clock)
    # The other flags have the names of settings.
    given: dict[str, object] = {name: value for name, value in flags.items() if value not in (None, (), {})}
    if etcd_servers:
        given["etcd_servers"] = tuple(etcd_servers.split(","))
    if load_balancer_pool is not None:
        given["load_balancer_pool"] = tuple(filter(None, map(str.strip, load_balancer_pool.split(","))))
    try:
        if history is not None:
            given["history"] = kept_history(history)
        if extra:
            given["extra_config"] = extra_flags(extra)
        if etcd_certificates is not None:
            given["etcd_certificates"] = True
        if flags["container_runtime"] == "docker" and (socket := docker_socket(os.environ.get("DOCKER_HOST", ""))):
            given["docker_socket"] = socket
        preflight.need_root("starting a cluster needs root, for containers and network")
        asyncio.run(startup.await_address(layout, flags["node_ip"] or "", foreground, clock, progress.say))
        # The holder of the lock may be waiting for the unit or the supervisor.
        with nullcontext() if foreground or launch.is_supervised(layout) else workflow.lock(layout, progress.say):
            wanted = decide(layout, given, apiserver_port)
            if accept_storage_changes:
                startup.accept_storage_changes(layout)
            _start(startup.Start(wanted, layout, progress.say, wait), etcd_certificates, foreground)
        if wanted.role == "worker":
            click.echo(f"\nThis host is node {wanted.node_name} of {wanted.server}.")
            return
        if write_context:
            ours = user_kubeconfig.read(layout.admin_kubeconfig)
            assert ours is not None, "it has just been used"
            for path in user_kubeconfig.paths_of_user(os.environ):
                user_kubeconfig.write(path, user_kubeconfig.add_context(user_kubeconfig.read(path), ours, CONTEXT))
                progress.say(f"context `{CONTEXT}` in {path}")
    except RpcError as error:
        stop(f"--container-runtime=docker: {error.message}")
    except KeyboardInterrupt:
        stop("interrupted; started components keep running: see `skiff status`, or run `skiff down`", 130)
    say_what_next(write_context, layout)


def _start(run: startup.Start, etcd_certificates: Path | None, foreground: bool) -> None:
    workflow.run(startup.PREFLIGHT, run)
    if run.node.container_runtime == "docker":
        asyncio.run(check_docker(run.node.docker_socket))
    if etcd_certificates is not None:
        external_etcd.keep(run.layout, etcd_certificates)
    encryption.take_over(run.layout, run.node)
    if foreground:
        workflow.run(startup.PREPARE, run)
        launch.become_supervisor(run.layout, run.clock)
    workflow.run(startup.UP, run)


def docker_socket(address: str) -> str | None:
    """Returns the socket path in a DOCKER_HOST value, or None for the default.

    Raises SettingsError for a remote address.
    """
    if address and not address.startswith("unix:///"):
        raise SettingsError(
            f"DOCKER_HOST: {address!r} is not a unix:/// address, and pods need a local Docker daemon"
        )
    return address.removeprefix("unix://") or None


def decide(layout: Layout, given: dict[str, object], apiserver_port: int | None) -> ClusterSettings:
    """Merges the flags into the stored settings. Raises SettingsError before anything is changed."""
    check_finished(layout)
    existing = settings.load(layout.settings)
    preflight.need_tools(bool(given.get("pods", existing is None or existing.pods)))
    ports = existing.ports if existing else settings.Ports()
    if given.get("profile") == "hardened":
        given.setdefault("classic_tokens", False)
    addresses, changed = str(given.pop("node_ip", "")), {*given}
    if apiserver_port is not None:
        ports = msgspec.structs.replace(ports, apiserver=apiserver_port)
        changed.add("ports")
    # The long-lived token is for trying things out on a single host. A node without pods is meant for a multi-node
    # cluster.
    alone = {"classic_tokens": bool(given.get("pods", True))}
    fields = {"node_name": os.uname().nodename.lower(), "ports": ports, "etcd_exposed": False, **alone, **given}
    wanted = ClusterSettings(**fields)  # type: ignore[arg-type]
    merged = cidrs.choose(settings.merge(existing, wanted, frozenset(changed)), existing, changed, click.echo)
    node_ip.check_reachable_from_pods(addresses, merged.pods, existing)
    merged = node_ip.select(merged, addresses)
    if "extra_config" in given or "profile" in given or launch.stale(layout):
        check_extra_flags(merged.extra_config, plan.processes(merged, layout), launch.supervisor_pid(layout) != 0)
    if existing is None and merged.volumes_dir:
        volume_data.check_dedicated(Path(merged.volumes_dir))
        volume_data.make_private(Path(merged.volumes_dir))
    if merged.role == "worker":
        return merged
    return msgspec.structs.replace(merged, server=merged.url(merged.ports.apiserver))


def extra_flags(entries: Sequence[str]) -> dict[str, str]:
    """`COMPONENT.FLAG` -> value. Empty entries are ignored, so a single empty one removes all earlier settings."""
    found = {}
    for entry in filter(None, entries):
        name, equals, value = entry.partition("=")
        service, dot, flag = name.partition(".")
        if not (service and dot and flag.strip("-") and equals):
            raise SettingsError(f"--extra-config: {entry!r} must look like apiserver.audit-log-path=/var/log/audit.log")
        found[f"{service}.{flag.lstrip('-')}"] = value
    return found


def check_extra_flags(extra: Mapping[str, str], processes: Sequence[plan.Process], is_running: bool = False) -> None:
    """Has the components validate their flags before anything is changed. Raises SettingsError.

    If the cluster `is_running`, the apiserver also validates its configuration files, since a mistake would cause an
    outage.
    """
    known = {process.name: process for process in processes if process.takes_extra_flags}
    if unknown := sorted({name.partition(".")[0] for name in extra} - known.keys()):
        raise SettingsError(f"--extra-config: unknown component {unknown[0]!r}; choose from: {', '.join(known)}")
    for name, process in known.items():
        if any(entry.startswith(f"{name}.") for entry in extra):
            # With --help, a component validates the preceding flags and exits. Run it in /, as the supervisor will.
            ask = "--check" if is_running and name == "apiserver" else "--help"
            asked = subprocess.run([*process.argv, ask], capture_output=True, text=True, check=False, cwd="/")
            if asked.returncode != 0:
                raise SettingsError(f"--extra-config: {asked.stderr.strip()}")
            click.echo(asked.stderr, nl=False, err=True)


def kept_history(text: str) -> float:
    """Returns --history in seconds, and prints its memory cost. Raises SettingsError."""
    try:
        seconds = parse_ttl(text)
    except ValueError:
        seconds = 0.0
    if not SHORTEST_HISTORY <= seconds <= LONGEST_HISTORY:
        raise SettingsError(f"--history: {text!r} is not between 1m and 24h; 5m is the default")
    click.echo(
        f"The datastore keeps history for {text} to twice that long, using 4 MB of memory per 1000 writes."
    )
    return seconds


def say_what_next(with_context: bool, layout: Layout) -> None:
    prefix = "" if with_context else f"KUBECONFIG={layout.admin_kubeconfig} "
    where = "" if layout.state == DEFAULT_STATE else f" --state-dir={layout.state}"
    status = f"{preflight.program()} status{where}"
    client = "kubectl"
    if shutil.which(client) is None:
        client = str(Path(sys.executable).with_name("skiffctl"))
        click.echo(
            "\nkubectl is not installed: see https://kubernetes.io/docs/tasks/tools. skiffctl takes the same commands."
        )
    example = f"create deployment hello --image={TOOLBOX_IMAGE} -- sleep 1d"
    click.echo("\nThe cluster is up. Try:")
    for command in ("get nodes,pods -A", f"apply -f {SAMPLE}" if SAMPLE.exists() else example):
        click.echo(f"  {prefix}{client} {command}")
    click.echo(f"  {status}")
