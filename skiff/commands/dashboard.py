"""`skiff dashboard`: prints the dashboard URL and a login token that is valid while the command runs."""

import secrets
import signal
import threading
from pathlib import Path

import click

from apimachinery import timestamps
from component_base.clock import SystemClock
from kubeclient.rest import RestClient
from skiff.commands.conventions import EXTERNAL_SERVER, STATE_DIR, fail
from skiff.commands.token import call_api, parse_duration_flag, require_control_plane
from skiff.pki.forced_deletion import force_delete

ACCOUNTS = "/api/v1/namespaces/{}/serviceaccounts"
BINDINGS = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings"
NAMESPACE = "kube-system"
#: Name prefix of the temporary cluster-admin ServiceAccounts, one per run.
PREFIX = "dashboard-admin"
LABEL, EXPIRES = "skiff.dev/dashboard-login", "skiff.dev/expires"
#: The TokenRequest API's minimum lifetime.
MIN_TTL_SECONDS = 600


@click.command()
@STATE_DIR
@EXTERNAL_SERVER
@click.option(
    "--account", default="", metavar="NAMESPACE/NAME", help="ServiceAccount to use. Default: a temporary admin."
)
@click.option("--ttl", default="8h", show_default=True, help="Maximum lifetime of the token.")
@click.option("--url", is_flag=True, expose_value=False, help="Accepted as in minikube; no browser is ever opened.")
def dashboard(state_dir: Path, server: str, account: str, ttl: str) -> None:
    """Print the dashboard URL and a login token. Run this on a control-plane node.

    By default, the token has cluster-admin permissions and is revoked when this command exits. With --account, it stays
    valid until it expires.
    """
    layout, node = require_control_plane(state_dir)
    namespace, _, name = account.partition("/")
    if account and not (namespace and name):
        fail(f"--account: {account!r} is not of the form NAMESPACE/NAME")
    ttl_seconds = int(parse_duration_flag("--ttl", ttl))
    if ttl_seconds < MIN_TTL_SECONDS:
        fail("--ttl: must be at least 10m")
    instructions = f"Open {server or node.server}/ui/ and log in with this token:\n"
    if account:
        click.echo(
            f"{instructions}\n{call_api(layout, lambda client: request_token(client, ttl_seconds, namespace, name))}"
        )
        return
    stopped = threading.Event()
    for signum in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):  # a closed terminal ends the login, too
        signal.signal(signum, lambda *_: stopped.set())
    name = f"{PREFIX}-{secrets.token_hex(4)}"
    try:
        token = call_api(layout, lambda client: create_temporary_admin(client, name, ttl_seconds))
        click.echo(f"{instructions}\n{token}\n\nPress Ctrl-C to revoke the token.")
        stopped.wait(ttl_seconds)
    finally:
        call_api(layout, lambda client: delete_temporary_admin(client, name))


async def request_token(client: RestClient, ttl_seconds: int, namespace: str, name: str) -> str:
    """Returns a token for a ServiceAccount. Raises StatusError."""
    spec = {"spec": {"expirationSeconds": ttl_seconds}}
    response = await client.create(f"{ACCOUNTS.format(namespace)}/{name}/token", spec)
    return response["status"]["token"]


async def create_temporary_admin(client: RestClient, name: str, ttl_seconds: int) -> str:
    """Creates a cluster-admin ServiceAccount and returns a token for it.

    Deletes expired ones that killed commands left behind.
    """
    now = SystemClock().now()
    for collection in (BINDINGS, ACCOUNTS.format(NAMESPACE)):
        # Select by label: users may have ServiceAccounts with the same names.
        for obj in (await client.get(collection, {"labelSelector": LABEL}))["items"]:
            if timestamps.parse_or((obj["metadata"].get("annotations") or {}).get(EXPIRES), 0.0) < now:
                await force_delete(client, f"{collection}/{obj['metadata']['name']}", SystemClock())
    expires = timestamps.format(now + ttl_seconds)
    metadata = {"name": name, "labels": {LABEL: ""}, "annotations": {EXPIRES: expires}}
    role = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "cluster-admin"}
    subject = {"kind": "ServiceAccount", "name": name, "namespace": NAMESPACE}
    await client.create(ACCOUNTS.format(NAMESPACE), {"metadata": metadata})
    await client.create(BINDINGS, {"metadata": metadata, "roleRef": role, "subjects": [subject]})
    return await request_token(client, ttl_seconds, NAMESPACE, name)


async def delete_temporary_admin(client: RestClient, name: str) -> None:
    """Deletes the temporary cluster-admin ServiceAccount of a dashboard login and its binding, which invalidates the
    login token.
    """
    for collection in (BINDINGS, ACCOUNTS.format(NAMESPACE)):
        await force_delete(client, f"{collection}/{name}", SystemClock())
