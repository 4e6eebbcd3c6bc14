"""A container that uses ResourceClaims can be resized, but its claims cannot change."""

import copy

from kinds.core.pod.validation import validate_resize
from kinds.resources import require
from tests.unit.kinds import prepared_objects


def test_resize_keeps_claims() -> None:
    container = {"name": "c", "image": "i", "resources": {"requests": {"cpu": "1"}, "claims": [{"name": "gpu"}]}}
    spec = {"containers": [container], "resourceClaims": [{"name": "gpu", "resourceClaimName": "gpu"}]}
    old = prepared_objects.new(require("v1", "pods"), {"spec": spec})
    pod = copy.deepcopy(old)
    resources = pod["spec"]["containers"][0]["resources"]
    resources["requests"]["cpu"] = "2"
    assert [*validate_resize(pod, old)] == []
    del resources["claims"]
    assert [*map(str, validate_resize(pod, old))] == ["spec: Forbidden: only cpu and memory resources are mutable"]
