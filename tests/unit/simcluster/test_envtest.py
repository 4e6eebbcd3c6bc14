"""What SKIFF_ENVTEST means."""

from __future__ import annotations

import pytest

from simcluster.envtest.cluster import parse_components


@pytest.mark.parametrize(
    ("text", "controllers", "nodes"),
    [
        ("", "namespace-controller,garbage-collector-controller", 0),
        ("controllers=none", "", 0),
        ("controllers=all,nodes=2", "*", 2),
        ("nodes=1,controllers=job-controller,-x", "job-controller,-x", 1),
    ],
)
def test_choices(text: str, controllers: str, nodes: int) -> None:
    assert parse_components(text) == (controllers, nodes)


@pytest.mark.parametrize("text", ["all", "nodes=x", "nodes=1,2", "pods=3"])
def test_invalid_choices_are_rejected(text: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        parse_components(text)
    assert "is neither controllers=none|all|NAME,… nor nodes=NUMBER" in capsys.readouterr().err
