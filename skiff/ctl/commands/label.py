"""`label` and `annotate`: `key=value` sets, `key-` removes."""

from typing import Any

import click

from apimachinery import Obj
from skiff.ctl.command_line import Command
from skiff.ctl.failures import CommandError
from skiff.ctl.options import command
from skiff.ctl.printing.formats import report
from skiff.ctl.session import Session
from skiff.ctl.targets import ObjectTarget, fetch_selected, patch_object

#: Changes with every rollout, so it does not need --overwrite.
CAUSE = "kubernetes.io/change-cause"
_FIELDS = {"label": "labels", "annotate": "annotations"}


def split(words: tuple[str, ...]) -> tuple[list[str], dict[str, str | None]]:
    """Splits arguments into object names and key changes; None removes a key. Raises `CommandError` if a key is both
    set and removed.
    """
    objects: list[str] = []
    changes: dict[str, str | None] = {}
    for word in words:
        key, equals, value = word.partition("=")
        if equals and key:
            change: str | None = value
        elif word.endswith("-") and len(word) > 1:
            key, change = word[:-1], None
        else:
            objects.append(word)
            continue
        if changes.get(key, change) != change:
            raise CommandError(f'can not both modify and remove "{key}" in the same command')
        changes[key] = change
    return objects, changes


def _declare(name: str, summary: str) -> Command:
    @command(name, "files selector field-selector everywhere all local output dry-run manager", summary=summary)
    @click.argument("words", nargs=-1, metavar="TYPE NAME… | TYPE/NAME… KEY=VALUE… KEY-…")
    @click.option("--overwrite", is_flag=True, help="Allow existing values to be overwritten.")
    @click.option("--list", "list_", is_flag=True, help="List the current keys and values.")
    @click.option("--resource-version", default="", help="Only update if the object has this resourceVersion.")
    async def run(session: Session, **given: Any) -> None:
        words, changes = split(given["words"])
        if not changes and not given["list_"]:
            noun = "label" if name == "label" else "annotation"
            raise CommandError(f"at least one {noun} update is required")
        async for target, obj in fetch_selected(session, {**given, "words": words}):
            with session.failures:
                await _change(session, name, target, obj, changes, given)

    return run


async def _change(
    session: Session, word: str, target: ObjectTarget, obj: Obj, changes: dict[str, str | None], given: dict[str, Any]
) -> None:
    field = _FIELDS[word]
    have: dict[str, str] = obj["metadata"].get(field) or {}
    if given["list_"]:
        for key in sorted(have):
            click.echo(f"{key}={have[key]}")
        return
    for key, value in changes.items():
        if value is None and key not in have and not given["output"]:
            click.echo(f'{word} "{key}" not found.')
        elif value is not None and have.get(key, value) != value and not given["overwrite"] and key != CAUSE:
            raise CommandError(f"'{key}' already has a value ({have[key]}), and --overwrite is false")
    new = {key: value for key, value in changes.items() if have.get(key) != value}
    if word != "label":
        past = "annotated"
    elif not new:
        past = "not labeled"
    else:
        past = "unlabeled" if all(v is None for v in new.values()) else "labeled"
    metadata: dict[str, Any] = {field: new}
    if given["resource_version"]:
        metadata["resourceVersion"] = given["resource_version"]
    if new:
        obj = await patch_object(session, target, obj, {"metadata": metadata}, given)
    report(obj, past, given["output"], given["dry_run"])


label_command = _declare("label", "Set or remove labels.\n\n    skiffctl label pod/x tier=front old-")
annotate_command = _declare("annotate", "Set or remove annotations.")
