"""Which differences between the nodes' versions `skiff status` reports."""

import pytest

from skiff.health.version_skew import evaluate_versions


@pytest.mark.parametrize(
    ("second", "kubelet", "detail"),
    [
        ("aa", "v1.37.0+skiff.aa", "none"),
        ("aa", "v1.36.0", "none"),
        ("bb", "v1.37.0+skiff.aa", "aa on cp1, w; bb on cp2"),
        ("aa", "v1.37.0+skiff", "aa on cp1, cp2; an earlier version on w"),
        ("aa", "v1.37.0+skiff.\n", "aa on cp1, cp2; \\n on w"),
    ],
)
def test_versions_are_compared_by_their_sources(second: str, kubelet: str, detail: str) -> None:
    worker = {"metadata": {"name": "w"}, "status": {"nodeInfo": {"kubeletVersion": kubelet}}}
    finding = evaluate_versions({"cp1": "aa", "cp2": second}, [worker])
    assert (finding.detail, finding.status) == (detail, "ok" if detail == "none" else "warning")
