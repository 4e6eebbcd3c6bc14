"""`skiff down --purge` and `skiff delete` list what they delete, and only delete it after a confirmation."""

from __future__ import annotations

import ast
import os
import re
import shutil
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest
from click.testing import CliRunner

import skiff
from component_base.clock import SystemClock
from kubeclient.rest import RestClient
from skiff.__main__ import root
from skiff.commands.down import deletion_summary
from skiff.errors import CommandError
from skiff.node.config import settings, user_kubeconfig
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.host import network, node_file_removal, storage_checks
from skiff.node.membership import control_plane_join, node_versions
from skiff.pki import certificates


@pytest.fixture
def layout(tmp_path: Path) -> Layout:
    created = Layout.of(tmp_path / "state")
    settings.save(created.settings, ClusterSettings(node_name="a", node_ip="10.0.0.1", etcd_exposed=False))
    (created.kubelet / "node-folders" / "pvc-1").mkdir(parents=True)
    return created


@pytest.mark.parametrize("answer", ["n\n", "", None])
@pytest.mark.parametrize("command", [("delete",), ("down", "--purge")])
def test_deletion_requires_confirmation(
    layout: Layout, command: tuple[str, ...], answer: str | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    done = CliRunner().invoke(root, [*command, f"--state-dir={layout.state}"], input=answer)
    assert done.exit_code == 1
    assert "volume data: 1 volume" in done.output
    assert "nothing was deleted" in done.output
    assert settings.load(layout.settings) is not None


def test_non_cluster_directory_is_untouched(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """`--state-dir=/srv`, by mistake."""
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    (tmp_path / "log").mkdir()
    (tmp_path / "log" / "mine").touch()
    done = CliRunner().invoke(root, ["delete", "--yes", f"--state-dir={tmp_path}"])
    assert (done.exit_code, done.output) == (0, f"There is no cluster in {tmp_path}.\n")
    assert (tmp_path / "log" / "mine").exists()


def test_leftovers_are_deleted_after_confirmation(layout: Layout, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    layout.settings.unlink()
    layout.shim.mkdir()
    done = CliRunner().invoke(root, ["delete", f"--state-dir={layout.state}"], input="n\n")
    assert f"all files of skiff in {layout.state}" in done.output
    assert layout.shim.exists()


@pytest.mark.slow
def test_a_deletion_that_had_to_be_repeated_leaves_no_context(
    layout: Layout, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The first one removes the file by which the context is known as this cluster's."""
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    monkeypatch.setattr(os, "chown", Mock())
    monkeypatch.setattr(control_plane_join, "leave", AsyncMock(return_value=""))
    monkeypatch.setattr(network, "is_used_by_another_node", lambda: False)
    certificates.ensure(settings.require(layout), layout, SystemClock())
    theirs = tmp_path / "config"
    theirs.write_bytes(layout.admin_kubeconfig.read_bytes())
    monkeypatch.setenv("KUBECONFIG", str(theirs))
    remove, command = shutil.rmtree, ["delete", "--yes", f"--state-dir={layout.state}"]
    with monkeypatch.context() as busy:
        busy.setattr(node_file_removal, "remove_tree", lambda path: None if path == layout.kubelet else remove(path))
        assert "could not delete" in CliRunner().invoke(root, command).output
    with pytest.raises(CommandError, match="deletion of this node was interrupted"):
        storage_checks.check(layout)
    assert CliRunner().invoke(root, command).exit_code == 0
    assert (user_kubeconfig.read(theirs) or {})["contexts"] == []


@pytest.mark.slow
@pytest.mark.parametrize("has_kubeconfig", [True, False])
def test_down_with_external_etcd_removes_node_and_version(
    layout: Layout, monkeypatch: pytest.MonkeyPatch, has_kubeconfig: bool
) -> None:
    """Workers would wait for its upgrade for ever. A deletion that is repeated has no kubeconfig any more."""
    expected = ClusterSettings(
        node_name="a", node_ip="10.0.0.1", server="https://10.0.0.1:6443", etcd_servers=("http://10.0.1.1:2379",)
    )
    settings.save(layout.settings, expected)
    if has_kubeconfig:
        certificates.ensure(expected, layout, SystemClock())
    monkeypatch.setenv("KUBECONFIG", str(layout.state / "config"))
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    monkeypatch.setattr(network, "is_used_by_another_node", lambda: False)
    monkeypatch.setattr(node_versions, "remove", forget := AsyncMock())
    monkeypatch.setattr(RestClient, "delete", delete := AsyncMock())
    assert CliRunner().invoke(root, ["delete", "--yes", f"--state-dir={layout.state}"]).exit_code == 0
    assert forget.await_count == has_kubeconfig
    assert [call.args for call in delete.await_args_list] == [("/api/v1/nodes/a",)] * has_kubeconfig


def test_files_of_others_stay(layout: Layout) -> None:
    (layout.state / "photos").mkdir()
    assert node_file_removal.remove(layout) == []
    assert [path.name for path in layout.state.iterdir()] == ["photos"]


def test_the_summary_promises_no_other_control_plane_node_without_the_datastore(layout: Layout) -> None:
    joined = ClusterSettings(node_name="a", node_ip="10.0.0.1", store_members=("https://10.0.0.2:2379",))
    settings.save(layout.settings, joined)
    summary = deletion_summary(layout)  # without keys, so the datastore cannot be asked
    assert summary[0].startswith("the cluster: all its objects and keys")
    assert "this may be their last copy" in summary[1]
    settings.save(
        layout.settings, ClusterSettings(node_name="w", node_ip="10.0.0.3", role="worker", server="https://m:6443")
    )
    assert "node w; https://m:6443 lists it until `kubectl delete node w`" in deletion_summary(layout)


@pytest.mark.slow
def test_delete_hint_warns_of_data_loss() -> None:
    """All strings except docstrings; most of them use `settings.DELETE_HINT`."""
    collected = []
    for path in Path(skiff.__file__).parent.rglob("*.py"):
        tree = ast.parse(path.read_text())
        docstrings = {ast.get_docstring(node, clean=False) for node in ast.walk(tree) if isinstance(node, _DOCUMENTED)}
        texts = [
            node.value for node in ast.walk(tree) if isinstance(node, ast.Constant) and isinstance(node.value, str)
        ]
        collected += [text for text in texts if COSTLY.search(text) and text not in docstrings and "data" not in text]
    assert not collected


COSTLY = re.compile("down --purge|skiff delete")
_DOCUMENTED = (ast.Module, ast.ClassDef, ast.FunctionDef, ast.AsyncFunctionDef)
