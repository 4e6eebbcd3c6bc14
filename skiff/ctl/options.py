"""Declares commands, with the options that several of them have: `@command("delete", "words files selector")`."""

import os
from collections.abc import Callable, Mapping
from contextlib import redirect_stderr, redirect_stdout
from functools import partial
from io import StringIO
from typing import Any

import click
from click import Argument, Option

from skiff.ctl.command_line import Command, CommandEntry, CommandGroup
from skiff.ctl.printing.formats import FORMATS, printer


def _how(ctx: click.Context, option: click.Parameter, value: Any) -> None:
    """Stores an eagerly parsed option in the context, for -o and the printers."""
    ctx.meta[str(option.name)] = value


def _format(ctx: click.Context, option: click.Parameter, value: str) -> str:
    """Folds `--template=X` into `-o go-template=X`, and validates the format before anything is changed.

    Raises CommandError.
    """
    if template := ctx.meta["template"]:
        value = f"{value or 'go-template'}={template}"
    printer(value)
    return value


def split_commas(ctx: click.Context, option: click.Parameter, words: tuple[str, ...]) -> list[str]:
    """Splits comma-separated option values, as in `-f a.yaml,b.yaml`; a click callback."""
    return [one for word in words for one in word.split(",") if one]


def names(type_: str = "") -> Callable[[click.Context, click.Parameter, str], list[str]]:
    """Returns a shell completer for object names of the given or already typed resource, or else for resource types."""

    def complete(ctx: click.Context, argument: click.Parameter, begun: str) -> list[str]:
        from skiff.ctl.__main__ import run

        os.environ.pop("_SKIFFCTL_COMPLETE", None)  # otherwise the nested run would also do completion
        kind = type_ or next(iter(ctx.params.get(str(argument.name)) or ()), "")
        place = ctx.params.get("namespace") or ctx.find_root().params.get("namespace") or ""
        words = ["get", kind, f"-n={place}"] if kind else ["api-resources"]
        with redirect_stdout(StringIO()) as said, redirect_stderr(StringIO()):
            run([*words, "-o=name"])
        found = (line.rpartition("/")[2] for line in said.getvalue().split())
        return [one for one in found if one.startswith(begun)]

    return complete


def _bare(words: str, bare: str, about: str) -> tuple[Option]:
    """Builds a choice option from "--NAME DEFAULT CHOICE...", where `a=b` maps a to b.

    Without a value, it means `flag_value`.
    """
    name, usual, *others = words.split()
    meanings = dict(word.partition("=")[::2] for word in (usual, *others))
    more: dict[str, Any] = {"type": click.Choice(list(meanings), case_sensitive=False), "flag_value": bare}
    more["callback"] = lambda ctx, option, value: meanings[value] or value
    return (Option([name], default=usual.partition("=")[0], is_flag=False, help=about, **more),)


_SHARED: dict[str, tuple[click.Parameter, ...]] = {
    "words": (Argument(["words"], nargs=-1, shell_complete=names(), metavar="TYPE[,TYPE] [NAME…] | TYPE/NAME…"),),
    "files": (
        Option(
            ["-f", "--filename"],
            multiple=True,
            callback=split_commas,
            help="Manifest file, directory or URL; - for stdin.",
        ),
        Option(["-k", "--kustomize"], default="", help="Kustomization directory; requires kustomize or kubectl."),
        Option(["-R", "--recursive"], is_flag=True, help="Process the directories of -f recursively."),
    ),
    "selector": (Option(["-l", "--selector"], default="", help="Label selector, such as app=web."),),
    "field-selector": (Option(["--field-selector"], default="", help="Field selector, such as status.phase=Running."),),
    "everywhere": (Option(["-A", "--all-namespaces", "everywhere"], is_flag=True, help="Include all namespaces."),),
    "subresource": (Option(["--subresource"], default="", help="Subresource to use, such as status or scale."),),
    "local": (Option(["--local"], is_flag=True, help="Print the result without contacting the server."),),
    "all": (Option(["--all", "all_"], is_flag=True, help="Select all objects of the given type."),),
    "output": (
        Option(["-o", "--output"], default="", metavar="FORMAT", callback=_format, help=f"Output format: {FORMATS}."),
        Option(
            ["--template"],
            default="",
            is_eager=True,
            expose_value=False,
            callback=_how,
            help="Template for -o go-template or -o jsonpath.",
        ),
        *(
            Option([word], is_flag=True, is_eager=True, expose_value=False, callback=_how, default=usual, help=about)
            for word, usual, about in (
                ("--show-managed-fields", False, "Include metadata.managedFields in the output."),
                ("--allow-missing-template-keys/--no-missing", True, "Ignore missing fields in templates."),
            )
        ),
    ),
    "no-headers": (Option(["--no-headers"], is_flag=True, help="Do not print column headers."),),
    "dry-run": _bare(
        "--dry-run none client server true=client false=none",
        "client",
        "client: only print the result. server: send the request without persisting it.",
    ),
    "manager": (Option(["--field-manager"], default="", help="Manager name for tracking field ownership."),),
    "validate": _bare(
        "--validate strict=Strict warn=Warn ignore=Ignore true=Strict false=Ignore",
        "strict",
        "Field validation: reject (strict), warn about or ignore unknown fields.",
    ),
    "save-config": (Option(["--save-config"], is_flag=True, help="Save the configuration for a later `apply`."),),
    "cascade": _bare(
        "--cascade background=Background foreground=Foreground orphan=Orphan true=Background false=Orphan",
        "background",
        "How to delete dependents, such as a ReplicaSet's pods; orphan keeps them.",
    ),
    "timeout": (Option(["--timeout"], default="0s", help="How long to wait; 0s means no timeout."),),
    "grace-period": (
        Option(["--grace-period"], type=int, default=-1, help="Seconds for graceful termination; -1 uses the default."),
    ),
    "ignore-not-found": (Option(["--ignore-not-found"], is_flag=True, help="Succeed if an object is not found."),),
    "container": (Option(["-c", "--container"], default="", help="Container name."),),
    "streams": (
        Option(["-i", "--stdin"], is_flag=True, help="Pass stdin to the container."),
        Option(["-t", "--tty"], is_flag=True, help="Allocate a TTY."),
        Option(["-q", "--quiet"], is_flag=True, help="Only print output from the container."),
    ),
    "data": (
        Option(["--from-literal"], multiple=True, help="Add an entry, as KEY=VALUE."),
        Option(["--from-file"], multiple=True, callback=split_commas, help="Add [KEY=]FILE, or a directory's files."),
        Option(["--from-env-file"], multiple=True, callback=split_commas, help="Add a file's KEY=VALUE lines."),
    ),
}
#: The options shared by all commands that create one object.
CREATE_OPTIONS = "output dry-run manager validate save-config"


def _params(function: Callable[..., Any], names: str) -> list[click.Parameter]:
    # Decorators leave their options here, the last one first. The help begins with the command's own.
    own = vars(function).pop("__click_params__", [])
    return [*reversed(own), *(one for name in names.split() for one in _SHARED[name])]


def command(
    names: str, options: str = "", above: CommandGroup | None = None, summary: str = ""
) -> Callable[[Callable[..., Any]], Command]:
    """Declares a command by its name and synonyms, with shared options; its help is `summary` or the docstring."""

    def declare(function: Callable[..., Any]) -> Command:
        name, *synonyms = names.split()
        made = Command(name, callback=function, params=_params(function, options), help=summary or function.__doc__)
        if above is not None:
            for known in (name, *synonyms):
                above.add_command(made, known)
        return made

    return declare


def group(
    name: str, options: str, entries: Mapping[str, CommandEntry] | None = None
) -> Callable[[Callable[..., Any]], CommandGroup]:
    """Declares a command with subcommands. `entries` are imported lazily."""
    made = partial(CommandGroup, name, entries=entries, invoke_without_command=True)
    return lambda function: made(callback=function, params=_params(function, options), help=function.__doc__)
