"""`skiff kubeconfig`, for tools on another machine or on the host of a container."""

from __future__ import annotations

from pathlib import Path

import pytest
import yaml
from click.testing import CliRunner

from component_base.clock import SystemClock
from skiff.__main__ import root
from skiff.node.config import settings
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.pki import certificates


@pytest.mark.parametrize(
    ("override", "server"), [("", "https://172.17.0.2:6443"), ("https://127.0.0.1:7443", "https://127.0.0.1:7443")]
)
def test_kubeconfig_uses_reachable_api_address(tmp_path: Path, override: str, server: str) -> None:
    layout = Layout.of(tmp_path)
    expected = ClusterSettings(node_name="n1", node_ip="172.17.0.2", server="https://172.17.0.2:6443")
    settings.save(layout.settings, expected)
    certificates.ensure(expected, layout, SystemClock())
    done = CliRunner().invoke(root, ["kubeconfig", f"--state-dir={tmp_path}"], env={"SKIFF_SERVER": override})
    assert done.exit_code == 0
    printed, stored = yaml.safe_load(done.stdout), yaml.safe_load(layout.admin_kubeconfig.read_text())
    assert printed["clusters"][0]["cluster"].pop("server") == server
    del stored["clusters"][0]["cluster"]["server"]
    assert printed == stored


@pytest.mark.parametrize(
    "words",
    [
        ["--user=ann"],
        ["--role=view"],
        ["--user=", "--role="],
        ["--namespace=web"],
        ["--user=ann", "--role=view", "--namespace="],
        ["--user=ann", "revoke"],
        ["revoke"],
    ],
)
def test_incomplete_flags_never_yield_more_permissions(tmp_path: Path, words: list[str]) -> None:
    done = CliRunner().invoke(root, ["kubeconfig", *words, f"--state-dir={tmp_path}"])
    assert (done.exit_code, done.stdout) == (2, "")
