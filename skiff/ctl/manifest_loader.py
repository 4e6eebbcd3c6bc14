"""Reads manifests from files, directories, standard input, URLs and kustomize, and flattens lists."""

import json
import re
import shutil
import sys
from collections.abc import Iterator, Sequence
from contextlib import nullcontext, suppress
from itertools import chain
from pathlib import Path
from typing import Any

import click

from component_base import subprocesses
from component_base.lazy_httpx import httpx
from component_base.tls_contexts import system_context
from skiff.ctl.failures import ErrorCollector
from skiff.ctl.kubectl_wrapper import find_kubectl
from skiff.errors import CommandError

_SUFFIXES = (".json", ".yaml", ".yml")
_BEFORE_OBJECT = re.compile(r"\s*(?=\{)")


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
    built = [(kustomize, _run_kustomize(kustomize))] if kustomize else []
    for source, text in chain(built, *(_read_sources(name, recursive) for name in names)):
        parsed: list[Any] = []
        with error_scope:
            parsed = [entry for entry in parse_documents(text, source) if entry is not None]
        for number, document in enumerate(parsed, 1):
            location = f"{source}, document {number}" if len(parsed) > 1 else source
            with error_scope:
                objects += [(location, obj) for obj in flatten_items(document, location)]
    if selector:
        from apimachinery.selectors import parse_labels

        label_selector = parse_labels(selector)
        objects = [entry for entry in objects if label_selector.matches((entry[1].get("metadata") or {}).get("labels"))]
    if not objects and not allow_empty and not (failures and failures.has_errors):
        raise CommandError("no objects passed to " + (click.get_current_context().info_name or "this command"))
    return objects


def _run_kustomize(directory: str) -> str:
    for program, verb in ((shutil.which("kustomize"), "build"), (find_kubectl(), "kustomize")):
        if program:
            result = subprocesses.run(
                [program, verb, "--", directory], capture_output=True, text=True, cwd=subprocesses.CURRENT_DIRECTORY
            )
            if result.returncode:
                raise CommandError(result.stderr.strip())
            return result.stdout
    raise CommandError("-k needs kustomize or the real kubectl; install one of them")


def _read_sources(name: str, recursive: bool) -> Iterator[tuple[str, str]]:
    if name == "-":
        yield "standard input", sys.stdin.read()
    elif name.startswith(("http://", "https://")):
        response = httpx.get(name, follow_redirects=True, verify=system_context())
        if response.status_code != 200:
            raise CommandError(f'unable to read URL "{name}", server reported {response.status_code}')
        yield name, response.text
    elif not (path := Path(name)).exists():
        raise CommandError(f'the path "{name}" does not exist')
    elif not path.is_dir():
        yield name, path.read_text()
    else:
        files = sorted(path.rglob("*") if recursive else path.iterdir())
        yield from ((str(file), file.read_text()) for file in files if file.is_file() and file.suffix in _SUFFIXES)


def parse_documents(text: str, source: str) -> list[Any]:
    """Parses a YAML or JSON stream as Kubernetes does: timestamps stay strings. Raises CommandError."""
    parsed = []
    start = 0
    with suppress(ValueError):  # the rest may be YAML in flow style
        while space := _BEFORE_OBJECT.match(text, start):  # concatenated JSON, as jq writes it
            value, start = json.JSONDecoder().raw_decode(text, space.end())
            parsed.append(value)
    if not text[start:].strip():
        return parsed
    from apimachinery.schema import yaml_body
    from apimachinery.schema.json_body import BodySyntaxError

    for part in yaml_body.split_documents(text[start:]):
        start = text.index(part, start)
        try:
            parsed.append(yaml_body.parse(part.encode())[0])
        except BodySyntaxError as error:
            message = str(error)
            if line := re.search(r"line (\d+)", message):  # make the line number relative to the file
                message = message.replace(line[0], "line " + str(int(line[1]) + text.count("\n", 0, start)), 1)
            raise CommandError(f"error parsing {source}: {message}") from None
    return parsed


def flatten_items(document: Any, source: str) -> list[dict[str, Any]]:
    if not isinstance(document, dict):
        raise CommandError(f"error parsing {source}: a document is not an object")
    if str(document.get("kind", "")).endswith("List") and isinstance(document.get("items"), list):
        return [obj for item in document["items"] for obj in flatten_items(item, source)]
    for key in ("apiVersion", "kind"):
        if not document.get(key):
            hint = "; run a Compose file with `skiff compose up`" if "services" in document else ""
            raise CommandError(f'error validating "{source}": error validating data: {key} not set{hint}')
    return [document]
