"""Which OCI runtimes a node offers."""

import tomllib
from pathlib import Path

import pytest

from cri_shim.containerd_config import CRI_PLUGIN, containerd_config
from cri_shim.settings import ShimSettings


def test_runtimes_are_found_while_they_are_installed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    settings = ShimSettings(detect_runtimes=True, runtimes={"crun": "/opt/crun"})
    assert settings.runtime_binaries() == {"": "", "runc": "", "crun": "/opt/crun"}
    nvidia = tmp_path / "nvidia-container-runtime"
    for binary in (nvidia, tmp_path / "crun"):
        binary.touch(0o755)
    assert settings.runtime_binary("nvidia") == str(nvidia)
    assert settings.runtime_binary("crun") == "/opt/crun"
    assert "nvidia" not in ShimSettings(detect_runtimes=False).runtime_binaries()
    nvidia.unlink()
    with pytest.raises(ValueError, match='no runtime for "nvidia"'):
        settings.runtime_binary("nvidia")


def test_containerds_cri_plugin_keeps_runc() -> None:
    config = tomllib.loads(containerd_config("/r", "/s", "/socket", cri_plugin=True, runtimes={"nvidia-cdi": "/bin/n"}))
    shim = {"runtime_type": "io.containerd.runc.v2"}
    expected = {"runc": shim, "nvidia-cdi": {**shim, "options": {"BinaryName": "/bin/n"}}}
    assert config["plugins"][CRI_PLUGIN]["containerd"]["runtimes"] == expected
