"""`skiffctl`: runs the command line and returns an exit code; never prints a traceback."""

import gc
import os
import re
import shutil
import sys
from itertools import takewhile
from pathlib import Path

import click

from skiff.ctl.command_line import CommandEntry, CommandGroup
from skiff.pipes import accept_lost_readers

TRACE = "SKIFFCTL_TRACE"
#: Name prefixes of plugin executables.
PLUGINS = ("skiffctl-", "kubectl-")


def _listed() -> dict[str, CommandEntry]:
    """Parses `commands.txt`, so that --help need not import every command.

    It has `NAME[=MODULE] HELP` lines below section titles.
    """
    found, section = {}, ""
    for line in Path(__file__).with_name("commands.txt").read_text().splitlines():
        if line.startswith(" "):
            words, about = line.split(maxsplit=1)
            name, _, module = words.partition("=")
            found[name] = CommandEntry(f"skiff.ctl.commands.{module or name}", name.replace("-", "_"), about, section)
        else:
            section = line
    return found


COMMANDS = _listed()
root = CommandGroup("skiffctl", entries=COMMANDS, help="A kubectl-compatible Kubernetes client.", shows_connection=True)


def run(arguments: list[str]) -> int:
    """Runs a command line and returns the exit code: 1 for any error, as in kubectl, unless the command chooses
    another.
    """
    # httpx imports its command line client if that client's libraries are installed, which takes longer than httpx
    # itself.
    sys.modules.setdefault("httpx._main", None)  # type: ignore[arg-type]
    if arguments[:1] == ["help"]:
        arguments = [*arguments[1:], "--help"]
    if (arguments[:1] == ["create"] or not COMMANDS.keys() & arguments[:1]) and (words := plugin_for(arguments)):
        os.execv(words[0], words)
    try:
        # With `color`, click removes nothing: `skiff.pipes` shows control characters instead.
        answer = root.main(arguments, prog_name="skiffctl", standalone_mode=False, color=True)
        return answer if isinstance(answer, int) else 0
    except click.exceptions.NoArgsIsHelpError as asked:
        click.echo(asked.message)
        return 0
    except (click.Abort, KeyboardInterrupt):
        return 130
    except click.UsageError as error:
        said = error.format_message()
        if isinstance(error, click.NoSuchOption):  # match kubectl's wording
            near = f" (did you mean {', '.join(error.possibilities)}?)" if error.possibilities else ""
            said = f"unknown flag: {error.option_name}{near}"
        click.echo(f"error: {said}", err=True)
        if error.ctx is not None:
            click.echo(f"See '{error.ctx.command_path} --help' for usage.", err=True)
        return 1
    except Exception as error:
        from skiff.ctl.failures import AlreadyReportedError, lines

        code, cause = (error.code, error.__cause__) if isinstance(error, AlreadyReportedError) else (1, error)
        if cause is None:
            return code
        if os.environ.get(TRACE):
            raise
        sentences = lines(cause)
        if sentences is None:
            sentences = [f"error: {type(cause).__name__}: {cause} (a bug in skiffctl; {TRACE}=1 prints a traceback)"]
        for sentence in sentences:
            click.echo(sentence, err=True)
        return code


def plugin_for(arguments: list[str]) -> list[str] | None:
    """Returns the argv of the longest matching kubectl-style plugin, or None if there is none or a built-in command
    wins. Arguments with a slash never match, since they would escape $PATH.
    """
    words = [word.replace("-", "_") for word in takewhile(re.compile(r"\w[\w.-]*$").match, arguments)]
    is_create = words[:1] == ["create"]  # the only command of ours that plugins add to
    for end in range(len(words), 1 if is_create else 0, -1):
        for prefix in PLUGINS:
            if program := shutil.which(prefix + "-".join(words[:end])):
                creates = COMMANDS["create"].load() if is_create else None
                is_ours = isinstance(creates, click.Group) and arguments[1] in creates.commands
                return None if is_ours else [program, *arguments[end:]]
    return None


def changes_something() -> bool:
    """Whether the running command must not be interrupted half-way."""
    context = click.get_current_context(silent=True)
    words = context.command_path.split() if context is not None else []
    return len(words) > 1 and COMMANDS[words[1]].section in ("Change", "Work with workloads", "Work with nodes")


def main() -> None:
    gc.set_threshold(100_000)  # or else collections take half of the time that a long list needs
    accept_lost_readers(changes_something)
    sys.exit(run(sys.argv[1:]))


if __name__ == "__main__":
    main()
