"""Suites that run other projects' tests fail when those fail, and when none of them ran."""

import pytest

from tests.integration.cri_shim.critest.run import failed_runtimes
from tests.integration.simcluster.go_suites import has_failed


@pytest.mark.parametrize(
    ("runtime", "states", "fails"),
    [
        ("shim", ["passed", "skipped"], False),
        ("shim", ["passed", "failed"], True),
        ("docker", ["passed", "timedout"], True),
        ("shim", ["skipped"], True),
        ("containerd", ["passed", "failed"], False),
        ("containerd", [], True),
    ],
)
def test_critest(runtime: str, states: list[str], fails: bool) -> None:
    assert failed_runtimes({runtime: {state: state for state in states}}) == [runtime] * fails


@pytest.mark.parametrize(
    ("passes", "fails"),
    [
        ([[2], [2]], False),
        ([[2], [1]], True),
        ([[2, 2], [0, 0]], False),
        ([[2, 2], [1, 2]], True),
        ([[0, 0]], True),
        ([], True),
    ],
)
def test_envtest(passes: list[list[int]], fails: bool) -> None:
    assert has_failed(passes, rounds=2) is fails
