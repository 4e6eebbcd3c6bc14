"""Parses manifest files into objects."""

import hashlib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec

from apimachinery import Obj
from apimachinery.schema import yaml_body
from apimachinery.schema.json_body import BodySyntaxError
from skiff.manifests.files import ManifestError, manifest_files
from skiff.node.host.file_permissions import untrusted_writer

MAX_FILE_BYTES = 32 << 20


class _Metadata(msgspec.Struct):
    name: str
    namespace: str | None = None


class _Header(msgspec.Struct):
    apiVersion: str
    kind: str
    metadata: _Metadata


def digest(content: object) -> str:
    """Returns a short hash of JSON data."""
    return hashlib.sha256(msgspec.json.encode(content, order="sorted")).hexdigest()[:24]


def read_trusted(path: Path) -> bytes:
    """Reads a file that only root can change, since it is applied as cluster-admin. Raises ManifestError, OSError."""
    if problem := untrusted_writer(path):
        raise ManifestError(problem)
    if not path.is_file() or path.stat().st_size > MAX_FILE_BYTES:
        raise ManifestError(f"{path} is not a regular file of at most {MAX_FILE_BYTES >> 20} MiB")
    return path.read_bytes()


def load(path: Path) -> list[Obj]:
    """Returns the objects of a manifest file. Raises ManifestError."""
    try:
        return parse(read_trusted(path).decode("utf-8-sig"))
    except (OSError, UnicodeError) as error:
        raise ManifestError(str(error)) from error


def unreadable_files(directory: Path) -> Iterator[str]:
    """Yields the path and error of each file that would be skipped."""
    try:
        for path in manifest_files(directory):
            try:
                load(path)
            except ManifestError as error:
                yield f"{path}: {error}"
    except ManifestError as error:
        yield str(error)


def parse(text: str, strict: bool = True) -> list[Obj]:
    """Returns the objects of a YAML or JSON stream, with lists flattened. Raises ManifestError with a line number.

    Unless `strict`, it allows duplicate keys and skips documents that are not objects.
    """
    text = text.replace("\r\n", "\n")
    objects: list[Obj] = []
    offset = 0
    for part in yaml_body.split_documents(text):
        offset = text.index(part, offset)
        preceding = text.count("\n", 0, offset)
        offset += len(part)
        try:
            # The padding makes line numbers relative to the file.
            document, duplicates = yaml_body.parse(("\n" * preceding + part).encode())
            objects += _flatten(document)
        except BodySyntaxError as error:
            raise ManifestError(str(error).rpartition("yaml: ")[2]) from None
        except msgspec.ValidationError as error:
            if strict:
                raise ManifestError(f"line {preceding + 1}: not a Kubernetes object: {error}") from None
        if duplicates and strict:
            raise ManifestError(duplicates[0])
    return objects


def _flatten(document: Any) -> Iterator[Obj]:
    is_list = isinstance(document, dict) and str(document.get("kind")).endswith("List")
    if is_list and isinstance(document.get("items"), list):
        for item in document["items"]:
            yield from _flatten(item)
    elif document is not None:
        msgspec.convert(document, _Header)
        yield document
