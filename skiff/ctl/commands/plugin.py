"""`plugin list`: lists the `skiffctl-NAME` and `kubectl-NAME` executables in $PATH, which run as `skiffctl NAME`."""

import os
from pathlib import Path

import click

from skiff.ctl.command_line import CommandGroup
from skiff.ctl.options import command
from skiff.ctl.session import Session
from skiff.errors import CommandError

plugin_command = CommandGroup("plugin", help="List the plugins in $PATH.")


@command("list", "", plugin_command)
@click.option("--name-only", is_flag=True, help="Print names instead of full paths.")
def list_command(session: Session, name_only: bool) -> None:
    """List the plugins in $PATH, and warn about those that cannot run."""
    from skiff.ctl.__main__ import COMMANDS, PLUGIN_PREFIXES

    directories = [
        Path(entry) for entry in dict.fromkeys(os.environ.get("PATH", "").split(os.pathsep)) if Path(entry).is_dir()
    ]
    plugins = [
        file
        for directory in directories
        for file in sorted(directory.iterdir())
        if file.name.startswith(PLUGIN_PREFIXES)
    ]
    if not plugins:
        raise CommandError("unable to find any kubectl plugins in your PATH")
    click.echo("The following compatible plugins are available:\n")
    seen: dict[str, Path] = {}
    for file in plugins:
        click.echo(file.name if name_only else str(file))
        first = seen.setdefault(file.name, file)
        name = file.name.partition("-")[2]
        for warning, applies in (
            (f"{file} identified as a kubectl plugin, but it is not executable", not os.access(file, os.X_OK)),
            (f"{file} is overshadowed by a similarly named plugin: {first}", first != file),
            (f'{file.name} overwrites existing command: "kubectl {name}"', name in COMMANDS),
        ):
            if applies:
                session.failures.report(CommandError(warning))
