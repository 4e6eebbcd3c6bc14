"""Tells the users of `skiff backup` without a subcommand what to run instead."""

import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import click

from component_base.suggested_commands import shell_command
from skiff.backup.restic import RepositoryAccess
from skiff.commands.conventions import fail
from skiff.node.config.settings import Layout
from skiff.node.supervisor import launch

_VALUES = (
    "--repository", "--password-file", "--every", "--keep", "--keep-daily", "--keep-weekly", "--keep-monthly",
    "--snapshot", "--worker-password", "--state-dir",
)  # fmt: skip
_SWITCHES = (
    "--verify", "--list", "--now", "--scheduled", "--this-node",
    "--share-storage-credentials", "--no-share-storage-credentials",
)  # fmt: skip


class BackupGroup(click.Group):
    """Rejects the old forms, and reports an OSError of a subcommand in one line."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        if args and args[0] not in self.commands and not ctx.resilient_parsing and (new := translate(args)):
            if not _is_from_supervisor(args):
                command = shell_command("skiff backup", *new)
                scope = ", which applies to all nodes; --name adds a schedule" if "--this-node" in args else ""
                fail(f"nothing was done, since this now needs a subcommand: `{command}`{scope}", 2)
            args = new
        return super().parse_args(ctx, args)

    def invoke(self, ctx: click.Context) -> Any:
        try:
            return super().invoke(ctx)
        except OSError as error:
            fail(str(error))


def translate(arguments: Sequence[str]) -> list[str] | None:
    """Returns the arguments that replace an old form of `skiff backup`, or None if this is none."""
    parameters: list[click.Parameter] = [click.Argument(["file"], required=False)]
    parameters += [click.Option([flag], is_flag=flag in _SWITCHES) for flag in (*_VALUES, *_SWITCHES)]
    try:
        parsed = click.Command("", params=parameters, add_help_option=False).make_context("", list(arguments)).params
    except click.UsageError:
        return None
    given = {name.replace("_", "-"): value for name, value in parsed.items() if value}
    paths = [given.pop("file")] if "file" in given else []
    if paths and paths[0].replace("-", "").isalpha() and not given.keys() & {"every", "verify"}:
        return None  # more likely a mistyped subcommand than a file
    if "repository" in given:  # the message may end up in a log
        given["repository"] = str(RepositoryAccess(given["repository"], ""))
    words, flags = _subcommand(given, paths)
    if "worker-password" not in given:
        flags.append("state-dir")
    kept = [name for name in flags if name in given]
    return [*words, *(f"--{name}" if given[name] is True else f"--{name}={given[name]}" for name in kept)]


def _subcommand(given: Mapping[str, Any], paths: Sequence[str]) -> tuple[list[str], list[str]]:
    """Returns the subcommand with its arguments, and the old flags that it also has."""
    repository = ["repository", "password-file"] if "repository" in given else []
    if "verify" in given:
        snapshots = [given["snapshot"]] if "snapshot" in given else []
        return ["verify", *snapshots, *(f"--scratch-dir={path}" for path in paths)], repository
    if "worker-password" in given:
        return ["worker-password", given["worker-password"]], ["password-file"]
    if "list" in given:
        return ["list"] if repository else ["list", "--files"], repository
    if "scheduled" in given:
        return ["write-scheduled-file"], []
    if "every" not in given:
        return ["create", *paths], repository
    if not repository:
        return ["schedule", "files", *paths], ["every", "keep"]
    if given["every"] == "never":
        return ["schedule", "off"], []
    return ["schedule", "set"], [name for name in given if name != "state-dir" and f"--{name}" in _VALUES]


def _is_from_supervisor(arguments: Sequence[str]) -> bool:
    """Until `skiff upgrade` replaces it, the supervisor of an earlier version starts the scheduled backups."""
    flag, _, state_dir = arguments[-1].partition("=")
    return flag == "--state-dir" and os.getppid() == launch.supervisor_pid(Layout.of(Path(state_dir))) != 0
