"""`skiff dashboard`: prints the dashboard URL and a login token that is valid while the command runs."""

import secrets
import signal
import threading
from pathlib import Path

import click

from apimachinery import timestamps
from apimachinery.errors import tolerate
from component_base.clock import SystemClock
from kubeclient.rest import RestClient
from skiff.commands.conventions import ENTRANCE, STATE_DIR, stop
from skiff.commands.token import ask, control_plane, seconds_of

ACCOUNTS = "/api/v1/namespaces/{}/serviceaccounts"
BINDINGS = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings"
NAMESPACE = "kube-system"
#: Name prefix of the temporary cluster-admin ServiceAccounts, one per run.
PREFIX = "dashboard-admin"
LABEL, EXPIRES = "skiff.dev/dashboard-login", "skiff.dev/expires"
#: The TokenRequest API's minimum lifetime.
SHORTEST_SECONDS = 600


@click.command(short_help="Print the dashboard URL and a login token.")
@STATE_DIR
@ENTRANCE
@click.option(
    "--account", default="", metavar="NAMESPACE/NAME", help="ServiceAccount to use. Default: a temporary admin."
)
@click.option("--ttl", default="8h", show_default=True, help="Maximum lifetime of the token.")
def dashboard(state_dir: Path, server: str, account: str, ttl: str) -> None:
    """Print the dashboard URL and a login token. Run this on a control-plane node.

    By default, the token has cluster-admin permissions and is revoked when this command exits. With --account, it stays
    valid until it expires.
    """
    layout, wanted = control_plane(state_dir)
    namespace, _, name = account.partition("/")
    if account and not (namespace and name):
        stop(f"--account: {account!r} is not of the form NAMESPACE/NAME")
    seconds = int(seconds_of("--ttl", ttl))
    if seconds < SHORTEST_SECONDS:
        stop("--ttl: must be at least 10m")
    said = f"Open {server or wanted.server}/ui/ and log in with this token:\n"
    if account:
        click.echo(f"{said}\n{ask(layout, lambda client: token_for(client, seconds, namespace, name))}")
        return
    ended = threading.Event()
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):  # a closed terminal ends the login, too
        signal.signal(number, lambda *_: ended.set())
    name = f"{PREFIX}-{secrets.token_hex(4)}"
    try:
        token = ask(layout, lambda client: lend(client, name, seconds))
        click.echo(f"{said}\n{token}\n\nPress Ctrl-C to revoke the token.")
        ended.wait(seconds)
    finally:
        ask(layout, lambda client: take_back(client, name))


async def token_for(client: RestClient, seconds: int, namespace: str, name: str) -> str:
    """Returns a token for a ServiceAccount. Raises StatusError."""
    spec = {"spec": {"expirationSeconds": seconds}}
    made = await client.create(f"{ACCOUNTS.format(namespace)}/{name}/token", spec)
    return made["status"]["token"]


async def lend(client: RestClient, name: str, seconds: int) -> str:
    """Creates a cluster-admin ServiceAccount and returns a token for it.

    Deletes expired ones that killed commands left behind.
    """
    now = SystemClock().now()
    for collection in (BINDINGS, ACCOUNTS.format(NAMESPACE)):
        # Select by label: users may have ServiceAccounts with the same names.
        for found in (await client.get(collection, {"labelSelector": LABEL}))["items"]:
            if timestamps.parse_or((found["metadata"].get("annotations") or {}).get(EXPIRES), 0.0) < now:
                with tolerate(404):
                    await client.delete(f"{collection}/{found['metadata']['name']}")
    expires = timestamps.format(now + seconds)
    metadata = {"name": name, "labels": {LABEL: ""}, "annotations": {EXPIRES: expires}}
    role = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "cluster-admin"}
    subject = {"kind": "ServiceAccount", "name": name, "namespace": NAMESPACE}
    await client.create(ACCOUNTS.format(NAMESPACE), {"metadata": metadata})
    await client.create(BINDINGS, {"metadata": metadata, "roleRef": role, "subjects": [subject]})
    return await token_for(client, seconds, NAMESPACE, name)


async def take_back(client: RestClient, name: str) -> None:
    """Deletes the ServiceAccount and its binding, which invalidates its token."""
    for collection in (BINDINGS, ACCOUNTS.format(NAMESPACE)):
        with tolerate(404):
            await client.delete(f"{collection}/{name}")
