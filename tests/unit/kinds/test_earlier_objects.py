"""Small objects of all kinds, as the version for Kubernetes 1.36 stored them: an upgrade changes nothing in them, but
that a field which has a default now gets it with the next write.
"""

from __future__ import annotations

import copy
from pathlib import Path

import orjson
import pytest

from apimachinery import protobuf
from apimachinery.gvk import split_api_version
from kinds import validation, write_strategy
from kinds.resources import find_kind

STORED = [orjson.loads(line) for line in Path(__file__).with_name("earlier_objects.jsonl").read_bytes().splitlines()]


@pytest.mark.parametrize("stored", STORED, ids=lambda obj: obj["kind"])
def test_legacy_objects_are_readable_and_writable(stored: dict[str, object]) -> None:
    group, version = split_api_version(str(stored["apiVersion"]))
    info = find_kind(group, version, str(stored["kind"]))
    assert info is not None
    old = copy.deepcopy(stored) | {"metadata": {**stored["metadata"], "resourceVersion": "1"}}  # type: ignore[dict-item]
    assert protobuf.decode(protobuf.encode(old))["metadata"] == old["metadata"]
    write_strategy.apply_defaults(info, old)
    new = copy.deepcopy(old)
    write_strategy.apply_defaults(info, new)
    write_strategy.prepare_update(info, new, old)
    assert validation.validate_update(info, new, old) == []
    write_strategy.finalize_for_storage(info, new)
    assert new == old
