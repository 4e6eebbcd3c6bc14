"""`deploy/setup/kubectl.sh`, with scripts in place of kubectl and a directory in place of the download site."""

import hashlib
import platform
import subprocess
from pathlib import Path

import pytest

from apimachinery import RELEASE

SCRIPT = Path(__file__).parents[3] / "deploy/setup/kubectl.sh"
CURRENT, FALLBACK = f"{RELEASE}.1", "1.34.3"


def write_kubectl(path: Path, version: str) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"""#!/bin/sh\necho '"gitVersion": "v{version}"'\n""")
    path.chmod(0o755)
    return path


def publish(directory: Path, version: str) -> Path:
    machine = platform.machine().replace("x86_64", "amd64").replace("aarch64", "arm64")
    path = write_kubectl(directory / f"v{version}/bin/{platform.system().lower()}/{machine}/kubectl", version)
    path.with_suffix(".sha256").write_text(hashlib.sha256(path.read_bytes()).hexdigest())
    return path


def set_up(directory: Path, host_version: str) -> tuple[str, str]:
    """Returns the version that is installed afterwards, or "", and the warnings."""
    host = write_kubectl(directory / "host/kubectl", host_version)
    before = host.read_text()
    write_kubectl(directory / "host/micromamba", "")  # installs nothing
    own = directory / "own/kubectl"
    environment = {"PATH": f"{own.parent}:{host.parent}:/usr/bin:/bin", "KUBECTL_RELEASES": directory.as_uri()}
    result = subprocess.run(["bash", SCRIPT, own.parent], env=environment, capture_output=True, text=True, check=True)
    assert host.read_text() == before
    return own.read_text().split('"')[3][1:] if own.exists() else "", result.stderr


@pytest.mark.parametrize(
    ("host", "available", "installed", "warning"),
    [
        ("1.36.0", CURRENT, "", ""),
        ("1.35.0", CURRENT, CURRENT, ""),
        ("1.39.0", CURRENT, CURRENT, ""),
        ("broken", CURRENT, CURRENT, ""),
        ("1.32.4", FALLBACK, FALLBACK, f"kubectl {FALLBACK}, which is outside the version skew"),
        ("1.35.0", FALLBACK, "", "kubectl 1.35.0, which is outside the version skew"),
        ("broken", "1.0.0", "", "could not install kubectl"),
    ],
)
def test_the_nearest_version_is_used(tmp_path: Path, host: str, available: str, installed: str, warning: str) -> None:
    publish(tmp_path, available)
    for _ in range(2):
        version, output = set_up(tmp_path, host)
        assert version == installed
        assert warning in output if warning else not output
    assert set_up(tmp_path, CURRENT) == ("", "")


def test_a_wrong_checksum_installs_nothing(tmp_path: Path) -> None:
    publish(tmp_path, CURRENT).with_suffix(".sha256").write_text("0" * 64)
    assert set_up(tmp_path, "1.32.4")[0] == ""
