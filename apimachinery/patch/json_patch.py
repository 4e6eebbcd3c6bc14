"""JSON patch (RFC 6902), as lenient as upstream's library.

`replace` may create a member of an object, indices may count from the end, a missing value means null.
"""

import re
from typing import Any

import orjson

from apimachinery.errors import StatusError, bad_request, from_body
from apimachinery.patch.merge_patch import parsed
from apimachinery.schema.nodes import json_type_name

MAX_OPERATIONS = 10_000
MAX_COPIED_BYTES = 3 * 1024 * 1024
_INDEX = re.compile(r"[+-]?[0-9]{1,9}")


class PatchError(ValueError):
    """A patch operation cannot be applied to the document; the server responds with 422."""

    def status(self) -> StatusError:
        """Returns a generic 422 error. The failed operation appears only in the server's log."""
        return from_body(422, None)


class PatchTestFailedError(PatchError):
    """A `test` operation found a different value."""

    __test__ = False


def decode(data: bytes) -> tuple[list[dict[str, Any]], list[str]]:
    """The operations in a body and its duplicate fields. Raises StatusError if it is not a list of operations."""
    operations, repeated = parsed(data)
    if operations is None:
        return [], []
    if not isinstance(operations, list) or not all(isinstance(one, dict) for one in operations):
        wrong, kind = operations, "[]handlers.jsonPatchOp"
        if isinstance(operations, list):
            wrong, kind = next(one for one in operations if not isinstance(one, dict)), "handlers.jsonPatchOp"
        raise bad_request(
            f"error decoding patch: json: cannot unmarshal {json_type_name(wrong)} into Go value of type {kind}"
        )
    if len(operations) > MAX_OPERATIONS:
        message = f"The allowed maximum operations in a JSON patch is {MAX_OPERATIONS}, got {len(operations)}"
        raise StatusError(413, "RequestEntityTooLarge", f"Request entity too large: {message}")
    return operations, [f"json patch {one}" for one in repeated]


def apply(doc: Any, operations: list[dict[str, Any]]) -> Any:
    """Returns a patched copy of the document. Raises PatchError at the first operation that fails."""
    # Wrapping the document makes the root pointer "" an ordinary member.
    around, copied = {"": _copy(doc)}, 0
    for operation in operations:
        name, path, value = operation.get("op"), operation.get("path"), operation.get("value")
        try:
            if path == "" and name not in ("replace", "test"):
                raise LookupError
            if name in ("copy", "move"):
                container, key = _find(around, operation.get("from"))
                value = _member(container, key)
                if name == "move":
                    del container[_step(container, key)]
                else:
                    copied += len(orjson.dumps(value))
            container, key = _find(around, path)
            if name == "remove":
                del container[_step(container, key)]
            elif name == "replace":
                container[_step(container, key)] = _copy(value)
            elif name == "test":
                found = _member(container, key)
                if found != value or isinstance(found, bool) != isinstance(value, bool):
                    raise PatchTestFailedError(f"testing value {path} failed")
            elif name not in ("add", "copy", "move"):
                raise PatchError(f"Unexpected kind: {name}")
            elif isinstance(container, list):
                container.insert(len(container) if key == "-" else _step(container, key, 1), _copy(value))
            else:
                container[_step(container, key)] = _copy(value)
        except (LookupError, AttributeError):
            raise PatchError(f"{name} operation does not apply: doc is missing path: {path!r}") from None
        if copied > MAX_COPIED_BYTES:
            raise PatchError(f"copies of more than {MAX_COPIED_BYTES} bytes, exceeding the limit")
    return around[""]


def _copy(value: Any) -> Any:
    return orjson.loads(orjson.dumps(value))


def _find(place: Any, pointer: Any) -> tuple[Any, str]:
    """The container to which a pointer leads, and the last step within it. Text before the first slash is ignored."""
    first, *rest = (token.replace("~1", "/").replace("~0", "~") for token in pointer.split("/"))
    if first and not rest:
        raise LookupError
    steps = ["", *rest]
    for step in steps[:-1]:
        place = place[_step(place, step)]
    return place, steps[-1]


def _step(container: Any, key: str, more: int = 0) -> Any:
    """Returns the map key or list index, as if the list had `extra` more items. Raises LookupError."""
    if isinstance(container, dict):
        return key
    size = len(container) + more if isinstance(container, list) else 0
    if not _INDEX.fullmatch(key) or not -size <= int(key) < size:
        raise LookupError
    return int(key) % size


def _member(container: Any, key: str) -> Any:
    """A missing member of a map counts as null."""
    return container.get(key) if isinstance(container, dict) else container[_step(container, key)]
