"""Upstream's names of components work wherever skiff's do."""

from pathlib import Path

import pytest
from click.testing import CliRunner

from skiff.commands.logs import logs
from skiff.commands.up import parse_extra_config
from skiff.node.config.settings import Layout


@pytest.mark.parametrize(
    ("name", "own"),
    [
        ("kube-apiserver", "apiserver"),
        ("kube-controller-manager", "controller_manager"),
        ("controller-manager", "controller_manager"),
        ("kube-scheduler", "scheduler"),
        ("kube-proxy", "kube_proxy"),
        ("coredns", "cluster_dns"),
        ("etcd_raft", "etcd"),
        ("kubelet", "kubelet"),
        ("some-other", "some-other"),
    ],
)
def test_flags_and_logs(name: str, own: str, tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    stored = {f"{own}.v": "2"}
    assert parse_extra_config([f"{name}.v=4"], stored) == {f"{own}.v": "4"}
    assert parse_extra_config([f"{name}.v-"], stored) == {}

    log = Layout.of(tmp_path).log_path(own)
    log.parent.mkdir(parents=True)
    log.write_text("started\n")
    assert CliRunner().invoke(logs, [name, f"--state-dir={tmp_path}"]).exit_code == 0
    assert capfd.readouterr().out == "started\n"
