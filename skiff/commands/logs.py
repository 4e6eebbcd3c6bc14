"""`skiff logs`."""

import signal
from pathlib import Path

import click

from component_base import subprocesses
from skiff.commands.conventions import STATE_DIR, fail
from skiff.node.config.component_names import canonical_name
from skiff.node.config.settings import Layout
from skiff.node.host import systemd


@click.command()
@click.argument("service", metavar="COMPONENT")
@STATE_DIR
@click.option("-f", "--follow", is_flag=True, help="Stream new lines.")
@click.option("-n", "--lines", default=100, show_default=True, help="Number of recent lines to show.")
def logs(service: str, state_dir: Path, follow: bool, lines: int) -> None:
    """Print the log of COMPONENT, which is a name from `skiff status` or `supervisor`.

    Upstream's names, such as kube-apiserver, work too.
    """
    layout = Layout.of(state_dir)
    if service == "supervisor" and systemd.is_unit_active(layout):
        command = ["journalctl", f"--unit={systemd.UNIT}", f"--lines={lines}", "--no-pager"]
        raise SystemExit(subprocesses.run([*command, *(["--follow"] if follow else [])], check=False).returncode)
    path = layout.log_path(canonical_name(service))
    if "/" in service or not path.exists():
        available = ", ".join(sorted(p.stem for p in layout.logs.glob("*.log"))) or "none yet"
        fail(f"no log for {service!r}; available: {available}")
    command = ["tail", "-n", str(lines), *(["-F"] if follow else []), str(path)]
    code = subprocesses.run(command, check=False).returncode
    raise SystemExit(0 if code == -signal.SIGPIPE else code)
