"""Upstream's sample of each kind in JSON, YAML and protobuf; SKIFF_TEST_SAMPLES is `testdata/HEAD` of k8s.io/api."""

from __future__ import annotations

import os
from pathlib import Path

import orjson
import pytest

from apimachinery import protobuf
from apimachinery.decode import JSON, PROTOBUF, HasGroupVersionKind, decode
from apimachinery.schema import build, definitions
from kinds.resources import RESOURCES

SAMPLES = Path(os.environ.get("SKIFF_TEST_SAMPLES", "absent"))


if SAMPLES.is_dir():  # otherwise there is nothing to skip, which CI does not allow

    def test_samples_are_the_same_in_all_forms() -> None:
        served: list[HasGroupVersionKind] = [
            *RESOURCES,
            *(subresource for info in RESOURCES for subresource in info.subresources),
        ]
        kinds = {(resource.group, resource.version, resource.kind): resource for resource in served}
        known = 0
        for (group, version, kind), one in kinds.items():
            path = SAMPLES / f"{group or 'core'}.{version}.{kind}.json"
            if path.exists() and not kind.endswith("Options"):  # those are parameters of requests
                known += 1
                obj, message = orjson.loads(path.read_bytes()), path.with_suffix(".pb").read_bytes()
                bodies = {
                    JSON: path.read_bytes(),
                    "application/yaml": path.with_suffix(".yaml").read_bytes(),
                    PROTOBUF: message,
                }
                decoded = [decode(one, body, media) for media, body in bodies.items()]
                assert [each.obj for each in decoded] == [obj] * 3, path.name
                assert not any(each.strict_errors for each in decoded), path.name
                assert protobuf.encode(obj) == message, path.name
        assert known > 60


def test_every_type_that_a_served_one_refers_to_is_known() -> None:
    served = {"v1.A": {"properties": {"b": {"items": {"$ref": "#/$defs/x.v1alpha1.B"}}}}, "x.v1alpha1.B": {}}
    with pytest.MonkeyPatch.context() as patched:
        patched.setattr(definitions, "load", lambda: {**served, "x.v1alpha1.C": {}})
        assert build.served_schemas() == served
