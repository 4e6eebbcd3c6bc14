"""`skiff cluster`: named clusters whose nodes are Docker or Podman containers."""

import asyncio
import json
import re
import signal
import tempfile
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

import click
import httpx
import yaml

from apimachinery.errors import StatusError
from component_base.clock import SystemClock
from kubeclient.kubeconfig import KubeConfig
from kubeclient.rest import RestClient
from skiff.commands.conventions import YES, ProgressPrinter, confirm_deletion
from skiff.container_cluster import contexts, lifecycle, nodes
from skiff.container_cluster.engine import PROGRAMS, Engine, EngineError, find_engine
from skiff.container_cluster.lifecycle import Cluster, ClusterSpec
from skiff.ctl.printing.columns import print_table

#: Short enough that the nodes' names are valid hostnames.
NAME_PATTERN = r"[a-z0-9]([a-z0-9-]{0,38}[a-z0-9])?"
MAX_NODES = 50
#: Flags of `skiff up` that would contradict how the container is set up.
RESERVED_FLAGS = ("--state-dir", "--apiserver-port", "--node-ip", "--foreground", "--dry-run")
PORT = click.IntRange(1, 65535)


def complete_cluster(context: click.Context, _parameter: click.Parameter, prefix: str) -> list[str]:
    """Returns the cluster names that start with `prefix`, for shell completion."""
    with suppress(EngineError):
        clusters = lifecycle.list_clusters(find_engine(context.params.get("program")))
        return [name for name in clusters if name.startswith(prefix)]
    return []


def _check_name(context: click.Context, _parameter: click.Parameter, name: str) -> str:
    # An empty name would turn a label filter into one that matches all clusters.
    if not context.resilient_parsing and not re.fullmatch(NAME_PATTERN, name):
        raise click.BadParameter(f"{name!r}: use at most 40 lowercase letters, digits and inner hyphens")
    return name


NAME = click.argument("name", callback=_check_name, shell_complete=complete_cluster)
ENGINE = click.option(
    "--engine",
    "program",
    type=click.Choice(PROGRAMS),
    envvar="SKIFF_ENGINE",
    show_envvar=True,
    help="Container engine. Default: that of the cluster, or else the first one that responds.",
)


def engine_for(name: str, program: str | None) -> Engine:
    """Returns the engine of --engine, or else the one on which the cluster was created. Raises EngineError."""
    return find_engine(program or contexts.engine_of(name))


@click.group()
def cluster() -> None:
    """Manage clusters whose nodes are containers. Each has its own network, ports and kubeconfig context."""


@cluster.command("create", short_help="Create a cluster in containers.")
@NAME
@click.argument("up_flags", nargs=-1, metavar="[-- FLAGS OF skiff up]")
@click.option("--nodes", "count", type=click.IntRange(1, MAX_NODES), default=1, help="Number of nodes. Default: 1.")
@click.option("--image", default=lifecycle.DEFAULT_IMAGE, show_default=True, help="The node image.")
@click.option("--api-port", "api", type=PORT, help="Loopback port for the apiserver. Default: a free one.")
@click.option("--http-port", "http", type=PORT, help="Loopback port for Ingress HTTP. Default: a free one.")
@click.option("--https-port", "https", type=PORT, help="Loopback port for Ingress HTTPS. Default: a free one.")
@click.option(
    "--publish",
    "-p",
    multiple=True,
    metavar="[IP:]HOST_PORT:PORT",
    help="Publish a NodePort or LoadBalancer port, by default on 127.0.0.1; may be repeated.",
)
@click.option(
    "--volume",
    "-v",
    "volumes",
    multiple=True,
    metavar="HOST_PATH:PATH[:ro]",
    help="Mount a file or directory into every node; may be repeated.",
)
@click.option("--retain", is_flag=True, help="Keep the containers for debugging if the creation fails.")
@ENGINE
def create(
    name: str,
    up_flags: tuple[str, ...],
    count: int,
    image: str,
    publish: tuple[str, ...],
    volumes: tuple[str, ...],
    retain: bool,
    program: str | None,
    **ports: int | None,
) -> None:
    """Create a cluster, add the context skiff-NAME to your kubeconfig, and make it current.

    The first node is the control plane and also runs pods. If a step fails, everything is removed again.
    """
    for flag in up_flags:
        if flag.partition("=")[0] in RESERVED_FLAGS:
            raise click.UsageError(f"{flag} cannot be used in a container cluster")
    for entry in publish:
        if not re.fullmatch(r"(.+:)?[\d-]+:[\d-]+(/(tcp|udp|sctp))?", entry):
            raise click.UsageError(f"--publish: {entry!r} must look like 8080:30080")
    requested = {key: port for key, port in ports.items() if port}
    spec = ClusterSpec(name, count, image, requested, publish, [_bind_mount(entry) for entry in volumes], up_flags)
    report = ProgressPrinter(SystemClock()).report
    engine = find_engine(program)
    contexts.check_available(name, engine.program)
    # CI systems cancel jobs with SIGTERM.
    previous_handler = signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        created = lifecycle.create(engine, spec, report)
        _connect(engine, created, report)
    except BaseException:
        if not retain:
            try:
                lifecycle.roll_back(engine, spec)
            except EngineError as error:
                click.echo(f"skiff: could not remove the incomplete cluster: {error.message}", err=True)
        raise
    finally:
        signal.signal(signal.SIGTERM, previous_handler)
    click.echo(f"\nCluster {name} is up. Try `kubectl get nodes`.")
    for scheme in ("http", "https"):
        click.echo(f"  Ingress: {scheme}://127.0.0.1:{created.ports[scheme]}")


def _bind_mount(entry: str) -> str:
    """Makes the source of a --volume absolute. Docker would create a missing one, as a directory of root's."""
    source, _, target = entry.partition(":")
    if not source or not target.startswith("/"):
        raise click.UsageError(f"--volume: {entry!r} must look like ./data:/data")
    if Path("/var/lib/skiff").is_relative_to(target.partition(":")[0]):
        raise click.UsageError("--volume: each node needs its own /var/lib/skiff")
    path = Path(source).expanduser().absolute()
    if not path.exists():
        raise click.UsageError(f"--volume: {path} does not exist")
    return f"{path}:{target}"


def _admin_kubeconfig(engine: Engine, found: Cluster) -> dict[str, Any]:
    return nodes.admin_kubeconfig(engine, found.control_plane, found.ports["api"], contexts.PREFIX + found.name)


def _connect(engine: Engine, found: Cluster, report: Callable[[str], None]) -> None:
    """Checks that the apiserver responds on its published port, and then writes the context."""
    admin = _admin_kubeconfig(engine, found)

    async def check_ready(path: Path) -> None:
        async with asyncio.timeout(60), RestClient(KubeConfig.load(path), "skiff") as client:
            await client.get_bytes("/readyz")

    with tempfile.NamedTemporaryFile("w") as file:
        yaml.safe_dump(admin, file)
        try:
            asyncio.run(check_ready(Path(file.name)))
        except (httpx.TransportError, StatusError, TimeoutError) as error:
            raise EngineError(
                f"the apiserver is not available at 127.0.0.1:{found.ports['api']} ({error}); "
                f"{engine.program} must publish ports on this machine, which a remote engine does not"
            ) from error
    contexts.add(found.name, engine.program, admin)
    report(f"the current context is {contexts.PREFIX}{found.name}")


@cluster.command("list", short_help="List the clusters.")
@click.option("--output", "-o", type=click.Choice(["json"]), help="Output format. Default: a table.")
@ENGINE
def list_clusters(output: str | None, program: str | None) -> None:
    """List the clusters of a container engine, with their running containers and loopback ports."""
    clusters = lifecycle.list_clusters(find_engine(program)).values()
    if output:
        items = [
            {
                "name": found.name,
                "context": contexts.PREFIX + found.name,
                "image": found.image,
                "ports": found.ports,
                "nodes": [{"name": name, "running": running} for name, running in sorted(found.containers.items())],
            }
            for found in clusters
        ]
        click.echo(json.dumps({"items": items}, indent=2))
        return
    rows: list[tuple[str, ...]] = [("NAME", "RUNNING", "CONTEXT", "API", "HTTP", "HTTPS")]
    for found in clusters:
        running = f"{sum(found.containers.values())}/{len(found.containers)}"
        rows.append((found.name, running, contexts.PREFIX + found.name, *map(str, found.ports.values())))
    print_table(rows)


@cluster.command("stop", short_help="Stop a cluster and keep its data.")
@NAME
@ENGINE
def stop(name: str, program: str | None) -> None:
    """Stop a cluster's pods gracefully, and then its containers."""
    engine = engine_for(name, program)
    lifecycle.stop(engine, lifecycle.require(engine, name), ProgressPrinter(SystemClock()).report)
    click.echo(f"Cluster {name} is stopped.")


@cluster.command("start", short_help="Start a stopped cluster.")
@NAME
@ENGINE
def start(name: str, program: str | None) -> None:
    """Start a cluster after `skiff cluster stop` or a reboot. Refreshes its context and makes it current."""
    engine = engine_for(name, program)
    found = lifecycle.require(engine, name)
    report = ProgressPrinter(SystemClock()).report
    lifecycle.start(engine, found, report)
    _connect(engine, found, report)


@cluster.command("kubeconfig", short_help="Print a cluster's kubeconfig.")
@NAME
@ENGINE
def kubeconfig(name: str, program: str | None) -> None:
    """Print the administrator's kubeconfig of a running cluster."""
    engine = engine_for(name, program)
    click.echo(yaml.safe_dump(_admin_kubeconfig(engine, lifecycle.require(engine, name, running=True))), nl=False)


@cluster.command("delete", short_help="Delete a cluster and its data.")
@NAME
@YES
@ENGINE
def delete(name: str, yes: bool, program: str | None) -> None:
    """Delete a cluster's containers, data, network and context. Directories mounted with --volume stay."""
    engine = engine_for(name, program)
    if lifecycle.exists(engine, name):
        if not yes:
            confirm_deletion(f"Permanently delete cluster {name} with all its objects, volumes and images?")
        lifecycle.delete(engine, name)
        click.echo(f"Cluster {name} is deleted.")
    else:
        click.echo(f"There is no cluster {name} in {engine.program}.")
    contexts.remove(name, engine.program)
