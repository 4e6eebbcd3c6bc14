"""`skiff token`: creates what another node needs to join this cluster."""

import asyncio
import base64
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import Any, TypeVar

import click
import httpx

from apimachinery import Obj, timestamps
from apimachinery.errors import StatusError
from apimachinery.names import dns1123_subdomain
from component_base.clock import SystemClock
from component_base.flags import parse_strings
from component_base.pki import spki_hash
from component_base.rng import system_rng
from kinds.parts import ages
from kubeclient.contracts.bootstrap_tokens import PREFIX, SECRET_TYPE, BootstrapToken, node_group
from kubeclient.kubeconfig import KubeConfig, KubeConfigError
from kubeclient.rest import RestClient
from skiff.cluster import workflow
from skiff.cluster.addons import manifests
from skiff.cluster.config import settings
from skiff.cluster.config.settings import ClusterSettings, Layout
from skiff.cluster.membership import etcd_exposure, etcd_members, token_discovery
from skiff.cluster.phases.rotation import unfinished
from skiff.cluster.pki import bootstrap_tokens, shared_keys
from skiff.cluster.pki.bootstrap_tokens import SECRETS
from skiff.commands.conventions import STATE_DIR, stop
from skiff.ctl.printing.columns import show

T = TypeVar("T")


@click.group(short_help="Create, list and delete join tokens.")
def token() -> None:
    """Manage the bootstrap tokens with which nodes join. Run this on a control-plane node."""


@token.command("create")
@STATE_DIR
@click.option("--ttl", default=None, help="Token lifetime; 0 never expires. Default: 24h, or 2h with --control-plane.")
@click.option("--usages", default=",".join(bootstrap_tokens.USAGES), show_default=True, help="Allowed token usages.")
@click.option("--groups", default=manifests.BOOTSTRAPPERS, show_default=True, help="Groups it authenticates as.")
@click.option("--description", default="", help="Description shown by `skiff token list`.")
@click.option(
    "--control-plane",
    "for_control_plane",
    is_flag=True,
    help="Create a token for an additional control-plane node, with access to the shared keys.",
)
@click.option("--node-name", default="", help="Let the token obtain new certificates for this existing worker.")
def token_create(
    state_dir: Path,
    ttl: str | None,
    usages: str,
    groups: str,
    description: str,
    for_control_plane: bool,
    node_name: str,
) -> None:
    """Create a token and print the command to run on a new node."""
    layout, wanted = control_plane(state_dir)
    ttl = ttl or (shared_keys.DEFAULT_TTL if for_control_plane else bootstrap_tokens.DEFAULT_TTL)
    given_usages, given_groups = parse_strings(usages), parse_strings(groups)
    seconds = seconds_of("--ttl", ttl)
    if unknown := set(given_usages) - set(bootstrap_tokens.USAGES):
        stop(f"--usages: {unknown.pop()!r} is not one of {', '.join(bootstrap_tokens.USAGES)}")
    if bad := [name for name in given_groups if not name.startswith("system:bootstrappers:")]:
        stop(f"--groups: {bad[0]!r} does not begin with system:bootstrappers:")
    if node_name:
        if wrong := dns1123_subdomain(node_name):
            stop(f"--node-name: {node_name!r}: {wrong[0]}")
        given_groups = (*given_groups, node_group(node_name))
    rotation = ask(layout, lambda client: unfinished(client, layout))
    if rotation is not None and (for_control_plane or rotation.kind == "ca"):
        stop(f"a node cannot join during a key rotation; `skiff certs rotate-{rotation.kind}` completes it")
    if for_control_plane:
        say = partial(click.echo, err=True)  # scripts capture the join command
        with workflow.lock(layout, say):
            asyncio.run(etcd_exposure.expose(layout, SystemClock(), say))
    drawn = bootstrap_tokens.draw(system_rng())
    identifier, _, secret = drawn.partition(".")
    expires = SystemClock().now() + seconds if seconds else None
    made = BootstrapToken(identifier, secret, expires, given_usages, given_groups, description)
    stored: Obj = ask(layout, lambda client: client.create(SECRETS, bootstrap_tokens.secret_object(made)))
    master = ""
    if for_control_plane:
        keys = shared_keys.SharedKeys(
            files=shared_keys.read_files(layout),
            apiserver_port=wanted.ports.apiserver,
            etcd_servers=wanted.etcd_servers,
            members=() if wanted.etcd_servers else (etcd_members.client_url(wanted), *wanted.store_members),
        )
        key = shared_keys.draw_key()
        sealed = shared_keys.seal(keys, key, identifier)
        for collection, body in shared_keys.objects(sealed, identifier, stored["metadata"]["uid"]):
            ask(layout, partial(RestClient.create, path=collection, body=body))
        master = f" --control-plane --certificate-key {key}"
    named = f" --node-name {node_name}" if node_name else ""
    ca = (layout.pki / "ca.crt").read_bytes()
    trust = f"--ca-hash {spki_hash(ca)}"
    if not asyncio.run(token_discovery.allows_anonymous_discovery(wanted.server, ca)):
        trust += f" --ca-data {base64.b64encode(ca).decode()}"
    click.echo(f"skiff join --server {wanted.server} --token {drawn} {trust}{named}{master}")


@token.command("list")
@STATE_DIR
def token_list(state_dir: Path) -> None:
    """List the tokens, without their secret parts."""
    layout, _ = control_plane(state_dir)
    query = {"fieldSelector": f"type={SECRET_TYPE}"}
    answer: dict[str, Any] = ask(layout, lambda client: client.get(SECRETS, query))
    found = [read for item in answer.get("items") or () if (read := bootstrap_tokens.read(item)) is not None]
    now = SystemClock().now()
    rows = [
        (
            each.identifier,
            ages.human(each.expires - now) if each.expires else "<forever>",
            timestamps.format(each.expires) if each.expires else "<never>",
            ",".join(each.usages),
            each.description or "<none>",
            ",".join(each.groups) or "<none>",
        )
        for each in found
    ]
    show([("ID", "TTL", "EXPIRES", "USAGES", "DESCRIPTION", "GROUPS"), *rows])


@token.command("delete")
@STATE_DIR
@click.argument("identifiers", metavar="ID…", nargs=-1, required=True)
def token_delete(state_dir: Path, identifiers: tuple[str, ...]) -> None:
    """Delete tokens by ID, the first six characters. Nodes that have already joined are not affected."""
    layout, _ = control_plane(state_dir)
    for given in identifiers:
        identifier = given.partition(".")[0]
        if not bootstrap_tokens.IDENTIFIER.fullmatch(identifier):
            stop(f"{identifier!r} is not a token ID (six characters of a-z and 0-9); see `skiff token list`")
        path = f"{SECRETS}/{PREFIX}{identifier}"
        ask(layout, partial(RestClient.delete, path=path))
        click.echo(f"token {identifier} is deleted")


def control_plane(state_dir: Path) -> tuple[Layout, ClusterSettings]:
    """Returns this node's layout and settings. Exits unless it is a control-plane node."""
    layout = Layout.of(state_dir)
    try:
        wanted = settings.of(layout)
    except PermissionError as error:
        stop(f"{error}; this needs root")
    if wanted.role != "control-plane":
        stop(f"this host is a worker; run it on the control plane, {wanted.server}")
    return layout, wanted


def ask(layout: Layout, question: Callable[[RestClient], Awaitable[T]]) -> T:
    """Calls the API as administrator. Exits with the error message on failure."""

    async def run() -> T:
        async with RestClient(KubeConfig.load(layout.super_admin_kubeconfig), "skiff") as client:
            return await question(client)

    try:
        return asyncio.run(run())
    except StatusError as error:
        stop(error.message)
    except KubeConfigError as error:
        stop(f"{error}; `skiff up` creates it")
    except httpx.TransportError as error:
        stop(f"the apiserver does not respond ({error}); see `skiff status`")


def seconds_of(flag: str, text: str, code: int = 1) -> float:
    """Returns a duration flag in seconds. Exits with `code` if it is invalid."""
    try:
        return bootstrap_tokens.parse_ttl(text)
    except ValueError as error:
        stop(f"{flag}: {error}", code)
