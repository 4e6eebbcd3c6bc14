"""Reads manifests from files, directories, standard input, URLs and kustomize, and flattens lists."""

import glob
import os
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, nullcontext
from functools import partial
from itertools import chain
from pathlib import Path
from typing import Any

import click

from apimachinery import manifests
from component_base import text
from component_base.lazy_httpx import httpx
from component_base.tls_contexts import system_context
from skiff.ctl.failures import ErrorCollector
from skiff.ctl.kustomize import build as build_kustomization
from skiff.errors import CommandError

_SUFFIXES = (".json", ".yaml", ".yml")
#: How long a server of manifests may send nothing.
_DOWNLOAD_PAUSE_SECONDS = 60.0


def load(
    names: Sequence[str],
    recursive: bool = False,
    kustomize: str = "",
    selector: str = "",
    failures: ErrorCollector | None = None,
    allow_empty: bool = False,
) -> list[tuple[str, dict[str, Any]]]:
    """Loads the manifests that match a label selector, as (source location, object) pairs.

    Raises `CommandError` if there are none or a document is not an object. With `failures`, bad documents are reported
    there and the rest is read.
    """
    error_scope: Any = failures or nullcontext()
    objects: list[tuple[str, dict[str, Any]]] = []
    built = [(kustomize, build_kustomization(kustomize))] if kustomize else []
    for source, content in chain(built, *(_read_sources(name, recursive) for name in names)):
        documents = []
        with error_scope, _parsing(source):
            documents = manifests.parse_manifest(content)
        for number, document in enumerate(documents, 1):
            location = f"{source}, document {number}" if len(documents) > 1 else source
            with error_scope, _parsing(source):
                objects += [(location, obj) for obj in manifests.objects_of(document, partial(_warn, source))]
    for _, obj in objects:
        obj["metadata"] = obj.get("metadata") or {}  # all commands rely on it
    if selector:
        from apimachinery.selectors import parse_labels

        label_selector = parse_labels(selector)
        objects = [entry for entry in objects if label_selector.matches(entry[1]["metadata"].get("labels"))]
    if not objects and not allow_empty and not (failures and failures.has_errors):
        raise CommandError("no objects passed to " + (click.get_current_context().info_name or "this command"))
    return objects


def _read_sources(name: str, recursive: bool) -> Iterator[tuple[str, bytes]]:
    if name == "-":
        yield "standard input", text.read_stream(sys.stdin.buffer, "standard input")
    elif name.startswith(("http://", "https://")):
        yield name, _download(name)
    elif not (path := Path(name)).exists():
        if not (matches := sorted(filter(os.path.exists, glob.glob(name)))):
            raise CommandError(f'the path "{name}" does not exist')
        for match in matches:
            yield from _read_sources(os.path.join(os.curdir, match), recursive)  # a file may be named -
    elif not path.is_dir():
        yield name, text.read_bytes(path)
    else:
        files = sorted(path.rglob("*") if recursive else path.iterdir())
        yield from ((str(file), text.read_bytes(file)) for file in files if file.is_file() and file.suffix in _SUFFIXES)


def _download(url: str) -> bytes:
    from component_base.proxied_http import BlockingProxyTransport  # late: httpx is large

    content = bytearray()
    with (
        httpx.Client(
            transport=BlockingProxyTransport(verify=system_context()), timeout=_DOWNLOAD_PAUSE_SECONDS
        ) as client,
        client.stream("GET", url, follow_redirects=True) as response,
    ):
        if response.status_code != 200:
            raise CommandError(f'unable to read URL "{url}", server reported {response.status_code}')
        for chunk in response.iter_bytes():
            content += chunk
            if len(content) > text.MAX_FILE_BYTES:
                raise text.too_large(url, text.MAX_FILE_BYTES)
    return bytes(content)


def parse_value(content: bytes | str, source: str) -> Any:
    """Parses one YAML or JSON document, such as a patch. Returns None if it is empty. Raises CommandError."""
    with _parsing(source):
        return manifests.parse_single(content, partial(_warn, source))


def warn_of_literal_value(source: str, line: int, value: str) -> None:
    """Warns if kubectl's rules keep a part of a variable's value that a shell or Docker Compose would remove."""
    if len(value) > 1 and value[0] == value[-1] and value[0] in "'\"":
        _warn(source, f"line {line}: the quotes are part of the value")
    elif " #" in value:
        _warn(source, f"line {line}: # and what follows are part of the value")
    elif value != value.strip():
        _warn(source, f"line {line}: the spaces around the value are part of it")


@contextmanager
def _parsing(source: str) -> Iterator[None]:
    try:
        yield
    except manifests.DocumentError as error:
        raise CommandError(f"error parsing {source}: {error}") from None


def _warn(source: str, message: str) -> None:
    click.echo(f"Warning: {source}: {message}", err=True)
