"""Commands of skiffctl that change objects: nothing that the user has asked for is lost on the way."""

from __future__ import annotations

from pathlib import Path

import pytest

from skiff.ctl.__main__ import run
from skiff.testing import Cluster
from tests.integration.solo.test_trouble import pod


def test_a_missing_object_does_not_keep_the_others_from_their_labels(cluster: Cluster) -> None:
    cluster.apply(pod("one"), pod("two"))
    assert run(["label", "pods", "one", "missing", "two", "seen=yes"]) == 1
    assert len(cluster.list("pods", "seen=yes")) == 2
