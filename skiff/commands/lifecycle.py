"""`skiff status`, `skiff doctor`, `skiff logs`."""

import asyncio
import os
import signal
import subprocess
from functools import partial
from pathlib import Path

import click

from component_base.clock import SystemClock
from kinds.parts import ages
from skiff.cluster import health
from skiff.cluster.backup import schedules
from skiff.cluster.config import settings
from skiff.cluster.config.settings import Layout
from skiff.cluster.connectivity import checks, diagnosis
from skiff.cluster.host import preflight, storage_checks, systemd
from skiff.cluster.membership import leaders
from skiff.cluster.pki import certificates
from skiff.cluster.supervisor import launch, status
from skiff.commands.conventions import STATE_DIR, fail
from skiff.commands.findings import print_findings
from skiff.ctl.printing.columns import print_table


@click.command("status", short_help="Show the status of this node's components.")
@STATE_DIR
def show_status(state_dir: Path) -> None:
    """Show this node's components, the current leaders, and the next certificate expiry.

    Exit code 0 when every component is ready and, on a worker, the API is reachable.
    """
    layout = Layout.of(state_dir)
    clock = SystemClock()
    current = status.read(layout.status)
    if current is None:
        storage_checks.check(layout)
        if layout.settings.exists():
            fail(f"the cluster in {layout.state} has not run since this host started; `skiff up` starts it")
        fail(f"there is no cluster in {layout.state}; `skiff up` creates one")
    alive = launch.supervisor_pid(layout) != 0
    now = clock.now()
    rows = []
    for process in current.processes:
        running = status.is_running(process.pid, process.argv)
        state = process.state if running or process.state in ("waiting", "backoff", "stopped") else "exited"
        # Without a supervisor, the time at which a process ended is unknown.
        since = ages.human_duration(now - process.since) if process.since and state != "exited" else "-"
        rows.append(
            (process.name, state, str(process.pid or "-"), since, str(process.restarts), process.last_exit or "-")
        )
    print_table([("COMPONENT", "STATE", "PID", "FOR", "RESTARTS", "LAST EXIT"), *rows])
    node = settings.load(layout.settings)
    # Only control-plane nodes can query the datastore. If this one is stopped, only others know the leaders.
    if node is not None and node.role == "control-plane":
        known_leaders = [
            leader for leader in asyncio.run(leaders.find(node, layout)) if alive or leader.name != leaders.UNKNOWN
        ]
        if known_leaders:
            click.echo()
            print_table(
                [
                    ("COMPONENT", "LEADER", "REMARK"),
                    *((leader.component, leader.name, leader.remark or "-") for leader in known_leaders),
                ]
            )
    for expiry in certificates.expiries(layout, clock)[:1]:
        click.echo(f"\nThe first certificate to expire is {expiry.name}, in {expiry.days:.0f} days.")
    for finding in schedules.check_backup_schedules(node, layout, now) if node is not None else ():
        click.echo(f"{finding.subject.capitalize()}: {finding.detail}{'' if finding.ok else f'; {finding.hint}'}.")
    for finding in health.inspect_node(layout):
        if finding.fatal:
            fail(finding.hint)
        click.echo(f"Warning: {finding.detail}. {finding.hint}.")
    if rows and not alive and all(row[1] == "stopped" for row in rows):
        fail("the cluster is stopped; `skiff up` starts it again")
    if not alive:
        fail("the supervisor is not running, so nothing is restarted; run `skiff up`")
    if any(row[1] != "ready" for row in rows):
        raise SystemExit(1)
    if node is not None and node.role == "worker" and not (api := asyncio.run(checks.check_api(node, layout))).ok:
        fail(f"no connection from {api.detail}; {api.hint}")


@click.command(short_help="Check this host and its cluster for problems.")
@STATE_DIR
def doctor(state_dir: Path) -> None:
    """Check this host and its cluster, and suggest a fix for each problem.

    Includes the firewall and a connectivity test. Exit code 1 if a check fails.
    """
    layout = Layout.of(state_dir)
    try:
        node = settings.load(layout.settings)
    except PermissionError:  # Root's umask decides whether others may read the settings.
        fail(f"the cluster in {state_dir} belongs to root; run {preflight.sudo_command()}")
    findings = preflight.inspect_host(node is None or node.pods)
    if node is not None and os.access(layout.pki, os.R_OK):
        findings += health.inspect_cluster(node, layout, SystemClock())
        findings += schedules.check_backup_schedules(node, layout, SystemClock().now())
    if os.geteuid() == 0:
        findings += health.inspect_node(layout)
    print_findings(findings)
    if node is not None and os.geteuid() == 0:
        network = diagnosis.inspect_network(
            node, layout, SystemClock(), diagnosis.DOCTOR_SECONDS, partial(click.echo, err=True)
        )
        print_findings(network)
        findings += network
    raise SystemExit(1 if any(result.fatal and not result.ok for result in findings) else 0)


@click.command(short_help="Print a component's log.")
@click.argument("service", metavar="COMPONENT")
@STATE_DIR
@click.option("-f", "--follow", is_flag=True, help="Stream new lines.")
@click.option("-n", "--lines", default=100, show_default=True, help="Number of recent lines to show.")
def logs(service: str, state_dir: Path, follow: bool, lines: int) -> None:
    """Print the log of COMPONENT, which is a name from `skiff status` or `supervisor`."""
    layout = Layout.of(state_dir)
    if service == "supervisor" and systemd.is_unit_active(layout):
        command = ["journalctl", f"--unit={systemd.UNIT}", f"--lines={lines}", "--no-pager"]
        raise SystemExit(subprocess.run([*command, *(["--follow"] if follow else [])], check=False).returncode)
    path = layout.log_path(service)
    if "/" in service or not path.exists():
        available = ", ".join(sorted(p.stem for p in layout.logs.glob("*.log"))) or "none yet"
        fail(f"no log for {service!r}; available: {available}")
    command = ["tail", "-n", str(lines), *(["-F"] if follow else []), str(path)]
    code = subprocess.run(command, check=False).returncode
    raise SystemExit(0 if code == -signal.SIGPIPE else code)
