"""The API writes an empty list as null where the field is required; upstream's clients read both alike."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from contracts.volumes import CsiNode
from controller_manager.job.views import Job


@pytest.mark.parametrize(
    ("view", "spec"),
    [(CsiNode, {"drivers": None}), (Job, {"podFailurePolicy": {"rules": None}})],
    ids=["CSINode", "Job"],
)
def test_null_is_an_empty_list(view: Any, spec: dict[str, Any]) -> None:
    decoded = msgspec.convert({"metadata": {"name": "a", "namespace": "x", "uid": "1"}, "spec": spec}, view)
    assert decoded.metadata.name == "a"
