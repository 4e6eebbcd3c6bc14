"""Translates a `skiff restore` command line from before it had subcommands. Nothing here runs a restore."""

from collections.abc import Mapping, Sequence
from typing import Any

import click

from component_base.suggested_commands import shell_command

_VALUE_FLAGS = (
    "--namespace", "--pvc", "--host-path", "--node", "--repository", "--password-file", "--schedule", "--snapshot",
    "--use", "--as", "--to", "--include", "--skip-volume", "--node-ip", "--volumes-dir", "--timeout", "--state-dir",
)  # fmt: skip
_SWITCHES = (
    "--resume", "--volumes-only", "--accept-other-disk", "--accept-namespace-labels", "--overwrite-volumes",
    "--keep-volumes", "--restore-keys", "--yes",
)  # fmt: skip
_SHORT_FLAGS = {"--namespace": ["-n"], "--yes": ["-y"]}
#: Every mode accepted these, also if they had no effect in it.
_OPTIONAL_FLAGS = ("--yes", "--timeout")
FILE = "--file"
#: By flag, its values as they were typed. A switch has None.
Flags = Mapping[str, Sequence[str | None]]

PARSER = click.Command(
    "restore",
    params=[
        click.Argument(["file"], required=False),
        *(click.Option([flag, *_SHORT_FLAGS.get(flag, ())], multiple=True) for flag in _VALUE_FLAGS),
        *(click.Option([flag, *_SHORT_FLAGS.get(flag, ())], is_flag=True) for flag in _SWITCHES),
    ],
    add_help_option=False,
)


def parse(arguments: Sequence[str], parent: click.Context | None) -> Flags:
    """Returns the flags that were passed, with the backup file as FILE. Raises click.UsageError."""
    values: dict[str, Any] = PARSER.make_context("restore", list(arguments), parent).params
    flags: dict[str, Sequence[str | None]] = {} if values["file"] is None else {FILE: [values["file"]]}
    for flag in (*_VALUE_FLAGS, *_SWITCHES):
        if value := values[flag.removeprefix("--").replace("-", "_")]:
            flags["--backup" if flag == "--snapshot" else flag] = [None] if flag in _SWITCHES else value
    return flags


def _subcommand(flags: Flags, is_worker: bool) -> tuple[str, str]:
    """Returns the subcommand, and the flag that it replaces."""
    if "--resume" in flags:
        return "activate", "--resume"
    if "--host-path" in flags:
        return "directory", "--host-path"
    if "--pvc" in flags:
        return "pvc", "--pvc"
    if "--volumes-only" in flags or (is_worker and FILE not in flags):
        return "volumes", "--volumes-only"
    if "--namespace" in flags:
        return "namespace", "--namespace"
    return "cluster", FILE


def translate(flags: Flags, commands: Mapping[str, click.Command], is_worker: bool) -> str:
    """Returns the command line that does the same now. Raises click.UsageError if the flags never went together."""
    name, replaced = _subcommand(flags, is_worker) if names_a_restore(flags) else ("continue", "")
    known = {flag for option in commands[name].params for flag in (*option.opts, *option.secondary_opts)}
    words = [value for value in flags.get(replaced, ()) if value is not None]
    for flag, values in flags.items():
        if flag in known:
            words += [flag if value is None else f"{flag}={value}" for value in values]
        elif flag not in (replaced, *_OPTIONAL_FLAGS):
            subcommand = shell_command("skiff restore", name)
            raise click.UsageError(f"nothing was changed: this is `{subcommand}` now, which has no {flag}")
    return shell_command("skiff restore", name, *words)


def names_a_restore(flags: Flags) -> bool:
    """Returns False for a command that could only complete an interrupted restore."""
    return bool(flags.keys() - {"--state-dir", *_OPTIONAL_FLAGS})
