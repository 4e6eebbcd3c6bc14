"""Tenants choose how deep their trees are and what their references say. Neither may break or redirect a component."""

import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import msgspec
import pytest

from apimachinery.errors import StatusError
from component_base.safe_paths import remove_tree
from cri_shim.images.image_prune import image_references
from kubelet.config_object_cache import fetch_secret
from kubelet.pod import Volume
from kubelet.volumes import persistent_volumes
from kubelet.volumes.atomic_writer import FileProjection, write_atomically
from skiff.lifecycle import containers
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.operations import inventory
from skiff.pki import key_rotation_on_node
from skiff.support_bundle.objects import strings

DEPTH = 1100


@pytest.fixture
def tree(tmp_path: Path) -> Iterator[Path]:
    yield tmp_path / "tree"
    remove_tree(tmp_path / "tree")


def test_a_deep_process_tree_is_listed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(containers, "child_pids", lambda pid: [pid + 1] if pid < DEPTH else [])
    assert containers._descendants(0) == list(range(1, DEPTH + 1))


def test_deep_cgroups_are_removed(tree: Path) -> None:
    layout = Layout.of(tree)
    subprocess.run(["mkdir", "-p", layout.kubelet / "pods/1", tree / "kubepods/pod1" / ("a/" * DEPTH)], check=True)
    containers.remove_cgroups(layout, tree)
    assert not (tree / "kubepods/pod1").exists()


@pytest.mark.slow
def test_a_deep_projected_volume_is_refreshed(tree: Path) -> None:
    payload = {"a/" * DEPTH + "file": FileProjection(b"text")}
    assert [write_atomically(tree, files) for files in (payload, payload, {})] == [True, False, True]


def test_a_projected_volume_that_cannot_be_written_leaves_nothing(tree: Path) -> None:
    with pytest.raises(OSError, match="too long"):
        write_atomically(tree, {"a/" + "b" * 300: FileProjection(b"")})
    assert not list(tree.iterdir())


def test_deep_objects_are_searched() -> None:
    value: Any = {"image": "app"}
    for _ in range(DEPTH):
        value = {"a": [value]}
    assert list(image_references(value)) == list(strings(value)) == ["app"]


@pytest.mark.parametrize("path", ["a/" * 3000, "a" * 300, ".", "a\0"], ids=["deep", "long", "directory", "null"])
async def test_a_token_path_does_not_stop_a_rotation(tree: Path, monkeypatch: pytest.MonkeyPatch, path: str) -> None:
    layout = Layout.of(tree)
    (layout.kubelet / "pods/mounted/volumes/kubernetes.io~projected/v").mkdir(parents=True)
    spec = {"volumes": [{"name": "v", "projected": {"sources": [{"serviceAccountToken": {"path": path}}]}}]}
    pods = [{"metadata": {"namespace": "a", "name": name, "uid": name}, "spec": spec} for name in ("unused", "mounted")]
    client = AsyncMock()
    client.__aenter__.return_value.get.return_value = {"items": pods}
    monkeypatch.setattr(key_rotation_on_node, "connect", lambda *_: client)
    monkeypatch.setattr(key_rotation_on_node, "TOKEN_SECONDS", 0)
    warning = await key_rotation_on_node._wait_for_tokens(Mock(), Mock(), layout, Mock(monotonic=lambda: 0))
    assert warning.endswith("recreate them: a/mounted")


async def test_a_reference_with_a_slash_causes_no_request() -> None:
    api = AsyncMock()
    volume = {"name": "v", "persistentVolumeClaim": {"claimName": "data/status"}}
    pod = {"metadata": {"namespace": "a", "name": "a"}, "spec": {"volumes": [volume]}}
    assert await inventory.bound_volumes(ClusterSettings(node_name="a", role="worker"), [pod], api) == []
    assert await fetch_secret(api, "a", "data/status") is None
    with pytest.raises(StatusError, match="invalid resource name"):
        await persistent_volumes._get_bound_pvc(api, Mock(), msgspec.convert(volume, Volume))
    api.get.assert_not_called()
