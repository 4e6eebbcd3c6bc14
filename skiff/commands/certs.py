"""`skiff certs`: shows and renews the cluster's certificates."""

import asyncio
import ipaddress
import os
from pathlib import Path

import click

from component_base.clock import SystemClock
from component_base.pki import write_private
from skiff.cluster.config import settings, user_kubeconfig
from skiff.cluster.config.settings import Layout
from skiff.cluster.pki import certificates, external_etcd, worker_certificates
from skiff.cluster.pki.certificates import RENEW_DAYS
from skiff.cluster.supervisor import launch
from skiff.commands.conventions import STATE_DIR, stop
from skiff.ctl.printing.columns import show


@click.group(short_help="certificates: show, renew")
def certs() -> None:
    """The certificates of the cluster on this host."""


@certs.command("show")
@STATE_DIR
def certs_show(state_dir: Path) -> None:
    """Show each certificate's contents and when it expires."""
    layout = Layout.of(state_dir)
    rows = [(e.name, e.subject, f"{e.days:.0f}d") for e in certificates.expiries(layout, SystemClock())]
    if not rows:
        stop(f"there are no certificates in {layout.pki}; `skiff up` makes them")
    show([("CERTIFICATE", "SUBJECT", "ENDS IN"), *rows])


@certs.command("store")
@click.argument("folder", type=click.Path(path_type=Path, file_okay=False))
@click.argument("addresses", metavar="ADDRESS…", nargs=-1, required=True)
def certs_store(folder: Path, addresses: tuple[str, ...]) -> None:
    """Make certificates for a store outside the cluster, with a member at each ADDRESS.

    Copy ca.crt and FOLDER/ADDRESS to each member's host; `skiff up --etcd-certificates FOLDER` takes the rest.
    Run it again to add members, and to renew what ends within 60 days; the others stay.
    """
    for address in addresses:
        try:
            ipaddress.ip_address(address)
        except ValueError as error:
            stop(f"ADDRESS: {error}")
    made = external_etcd.make(folder, addresses, SystemClock())
    for written in made:
        click.echo(written)
    if not made:
        click.echo(f"The certificates in {folder} last for {RENEW_DAYS:.0f} days at least, and stay.")


@certs.command("renew")
@STATE_DIR
@click.option("--due", is_flag=True, help="Only those that are near their end; a running cluster does this each day.")
def certs_renew(state_dir: Path, due: bool) -> None:
    """Renew all certificates, with the same authorities, and have the services use them."""
    layout = Layout.of(state_dir)
    wanted = settings.of(layout)
    # After an interruption no file may be due, while services still use the certificates that they have read.
    renews_all = not due or layout.renewal.exists()
    write_private(layout.renewal, b"")
    if wanted.role == "worker":  # the kubelet renews its own
        renewed = asyncio.run(worker_certificates.renew(wanted, layout, SystemClock(), force=renews_all))
    else:
        renewed = certificates.ensure(wanted, layout, SystemClock(), renew=renews_all)
    for name in renewed:
        click.echo(name)
    if restarted := launch.restart_readers(layout, renewed):
        click.echo(f"\nStarted again with theirs: {', '.join(restarted)}.")
    layout.renewal.unlink(missing_ok=True)
    # Also if nothing was due, since the last attempt may have failed.
    if failed := user_kubeconfig.renew(os.environ, user_kubeconfig.read(layout.admin_kubeconfig)):
        stop("; ".join(failed))
