"""What the commands have in common: --state-dir, progress lines with times, and one clear sentence for an error."""

import os
import sys
from pathlib import Path
from typing import NoReturn

import click

from component_base.clock import Clock
from skiff.cluster.config.settings import DEFAULT_STATE
from skiff.cluster.supervisor import status


class Progress:
    """`  1.3 s  apiserver is ready`: seconds since the command started."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._start = clock.monotonic()

    def say(self, text: str) -> None:
        click.echo(f"{self._clock.monotonic() - self._start:6.1f} s  {text}")


def stop(sentence: str, code: int = 1) -> NoReturn:
    """Ends the command with a sentence that names the problem and what to do."""
    click.echo(f"skiff: {sentence}", err=True)
    sys.exit(code)


def _may_be_used(context: click.Context, _option: click.Parameter, directory: Path) -> Path:
    """Ends the command if only root may use or make the directory: what failed later would be harder to understand."""
    directory = status.as_started(directory)
    if context.command.name in ("up", "join", "doctor"):
        return directory  # these commands say themselves what they need root for
    # Without permission to look into a directory, `exists` of a path below it is False.
    nearest = next(
        (each for each in (directory.absolute(), *directory.absolute().parents) if os.path.exists(each)), directory
    )
    if not os.access(nearest, os.R_OK | os.W_OK | os.X_OK):
        from skiff.cluster.host import preflight

        if nearest == directory.absolute() or not os.access(nearest, os.X_OK):
            stop(f"the cluster in {directory} belongs to root; run {preflight.as_root()}")
        if context.command.name == "restore":
            stop(f"making {directory} needs root; run {preflight.as_root()}")
        stop(f"there is no cluster in {directory}; `skiff up` makes one")
    return directory


STATE_DIR = click.option(
    "--state-dir",
    type=click.Path(path_type=Path, readable=False),
    default=DEFAULT_STATE,
    show_default=True,
    envvar="SKIFF_STATE_DIR",
    show_envvar=True,
    callback=_may_be_used,
    help="Directory of the cluster on this host.",
)

ENTRANCE = click.option(
    "--server",
    default="",
    envvar="SKIFF_ENTRANCE",
    show_envvar=True,
    metavar="URL",
    help="Where your tools reach the API, if that is not this host's address, as when a container publishes its port.",
)
