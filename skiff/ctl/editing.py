"""Opens an object in $EDITOR until it is accepted: `edit`, `create --edit`."""

import os
import sys
from collections.abc import Awaitable, Callable
from tempfile import NamedTemporaryFile
from typing import Any

import click
import httpx

from apimachinery import Obj
from apimachinery.content_cache import same
from apimachinery.errors import StatusError
from skiff.ctl.failures import CommandError, lines
from skiff.ctl.manifests import documents
from skiff.ctl.printing.documents import to_yaml

_HEAD = "# Lines beginning with # are ignored, and an empty file aborts the edit. An error reopens this file.\n#\n"


async def edit_object(before: Obj, use: Callable[[Obj], Awaitable[Any]]) -> None:
    """Opens an object in $EDITOR and passes the result to `submit`.

    If that fails, reopens the editor with the error on top.
    """
    text, remark = to_yaml(before), ""
    while True:
        shown = _HEAD + "".join(f"# {line}\n" for line in remark.splitlines()) + text
        answer = click.edit(shown, os.environ.get("KUBE_EDITOR") or None, extension=".yaml", require_save=False) or ""
        body = "".join(line for line in answer.splitlines(True) if not line.startswith("#"))
        is_given_up, text = remark and body == text, body
        try:
            if is_given_up:
                raise CommandError("Edit cancelled, no valid changes were saved.")
            after = next(iter(documents(body, "the edited file")), None)
            if after is None or same(after, before):
                why = "saved file was empty" if after is None else "no changes made"
                click.echo(f"Edit cancelled, {why}.", err=True)
                return
            await use(after)
            return
        except (StatusError, CommandError, httpx.TransportError) as error:
            remark = "\n".join(lines(error) or ())
            if is_given_up or not (sys.stdin.isatty() and sys.stdout.isatty()):
                with NamedTemporaryFile("w", prefix="skiffctl-edit-", suffix=".yaml", delete=False) as copy:
                    copy.write(body)
                click.echo(f'A copy of your changes has been stored to "{copy.name}"', err=True)
                raise
