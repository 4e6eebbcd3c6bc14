"""Finds client-visible differences between two normalized responses."""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

ABSENT = "<absent>"


@dataclass(frozen=True)
class Difference:
    """`field` is a path in the response without indices: `body.spec.containers[].image`."""

    field: str
    ours: Any
    upstream: Any

    @property
    def key(self) -> str:
        return json.dumps([self.field, self.ours, self.upstream], sort_keys=True)


def diff_responses(ours: dict[str, Any], upstream: dict[str, Any]) -> Iterator[Difference]:
    """Yields the differences between two responses. If the status codes differ, only that is reported."""
    if _is_failed_watch(upstream["body"]) and not _is_failed_watch(ours["body"]) and ours["status"] == 200:
        yield Difference("body", ours["body"], upstream["body"])  # not one for each field of the error
    elif ours["status"] == upstream["status"] and _rejects_patch(ours) == _rejects_patch(upstream):
        yield from diff_values(_strip_causes_from_message(ours), _strip_causes_from_message(upstream))
    else:
        sides = [(response["status"], response["body"]) for response in (ours, upstream)]
        summaries = [
            f"{code} {body.get('message', '') if isinstance(body, dict) else body}".strip() for code, body in sides
        ]
        yield Difference("status", *summaries)


def _is_failed_watch(body: Any) -> bool:
    return isinstance(body, list) and len(body) == 1 and isinstance(body[0], dict) and body[0].get("type") == "ERROR"


def _rejects_patch(response: dict[str, Any]) -> bool:
    """Whether the server rejects the patch itself rather than the patched object; the status code is the same."""
    details = response["body"].get("details") if isinstance(response["body"], dict) else None
    causes = details.get("causes") if isinstance(details, dict) else None
    return any(cause.get("field") == "patch" for cause in causes or ())


def _strip_causes_from_message(response: dict[str, Any]) -> dict[str, Any]:
    body = response["body"]
    if not (isinstance(body, dict) and isinstance(body.get("details"), dict) and body["details"].get("causes")):
        return response
    prefix, separator, _ = str(body.get("message")).partition(" is invalid: ")
    return {**response, "body": {**body, "message": prefix + separator}}


def diff_values(ours: Any, upstream: Any, field: str = "") -> Iterator[Difference]:
    if isinstance(ours, dict) and isinstance(upstream, dict):
        for name in sorted(ours.keys() | upstream.keys()):
            path = f"{field}.{name}" if field else name
            yield from diff_values(ours.get(name, ABSENT), upstream.get(name, ABSENT), path)
    elif isinstance(ours, list) and isinstance(upstream, list):
        yield from _diff_lists(ours, upstream, field)
    elif type(ours) is not type(upstream) or ours != upstream:
        yield Difference(field, ours, upstream)


def _keys(items: list[Any]) -> list[str]:
    """The type or name of each item (conditions, containers, objects); empty if these do not identify the items."""
    sources = [item.get("metadata", item) if isinstance(item, dict) else None for item in items]
    for name in ("type", "name"):
        keys = [str(item[name]) for item in sources if isinstance(item, dict) and name in item]
        if len(keys) == len(items) == len(set(keys)):
            return keys
    return []


def _diff_causes(ours: list[Any], upstream: list[Any], field: str) -> Iterator[Difference]:
    """Pairs the errors of both servers about the same field, so that a missing one does not shift the others."""
    texts = [[json.dumps(item, sort_keys=True) for item in side] for side in (ours, upstream)]
    if set(texts[0]) == set(texts[1]):
        unique = [list(dict.fromkeys(side)) for side in texts]
        yield Difference(f"{field}, {'order' if unique[0] != unique[1] else 'repeated'}", ours, upstream)
        return
    # Repeated errors count once here: if only their number differs, that was reported above.
    only_ours = [json.loads(text) for text in dict.fromkeys(texts[0]) if text not in texts[1]]
    only_upstream = [json.loads(text) for text in dict.fromkeys(texts[1]) if text not in texts[0]]
    for names in (("field", "reason"), ("field",)):
        for item in tuple(only_ours):
            match = next(
                (cause for cause in only_upstream if all(cause.get(name) == item.get(name) for name in names)), None
            )
            if match is not None:
                only_ours.remove(item)
                only_upstream.remove(match)
                yield from diff_values(item, match, f"{field}[]")
    if only_ours or only_upstream:
        yield Difference(f"{field}, items", only_ours, only_upstream)


def _diff_lists(ours: list[Any], upstream: list[Any], field: str) -> Iterator[Difference]:
    if ours == upstream:
        return
    if field.endswith("details.causes"):
        yield from _diff_causes(ours, upstream, field)
        return
    texts = [[json.dumps(item, sort_keys=True) for item in side] for side in (ours, upstream)]
    if sorted(texts[0]) == sorted(texts[1]):
        yield Difference(f"{field}, order", ours, upstream)
    elif (keys := _keys(ours)) and sorted(keys) == sorted(_keys(upstream)):
        if keys != _keys(upstream):
            yield Difference(f"{field}, order", keys, _keys(upstream))
        others = dict(zip(_keys(upstream), upstream, strict=True))
        for key, mine in zip(keys, ours, strict=True):
            yield from diff_values(mine, others[key], f"{field}[]")
    elif len(ours) == len(upstream):
        for mine, theirs in zip(ours, upstream, strict=True):
            yield from diff_values(mine, theirs, f"{field}[]")
    elif set(texts[0]) == set(texts[1]):
        yield Difference(f"{field}, repeated", ours, upstream)
    else:
        mine = [item for item, text in zip(ours, texts[0], strict=True) if text not in texts[1]]
        theirs = [item for item, text in zip(upstream, texts[1], strict=True) if text not in texts[0]]
        yield Difference(f"{field}, items", mine, theirs)
