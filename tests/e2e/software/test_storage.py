"""Third-party storage next to skiff's own."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.e2e.cluster import eventually
from tests.e2e.software.trial import Trial

pytestmark = pytest.mark.opt_in("SKIFF_TEST_SOFTWARE")


def test_local_path_provisioner(trial: Trial) -> None:
    """Provisions a volume whose data outlives its pod, and deletes it with the PVC after a provisioner restart."""
    source = trial.sources / "local-path-provisioner"
    manifest = (source / "deploy/local-path-storage.yaml").read_text()
    image = next(line.split()[-1] for line in manifest.splitlines() if "image: docker.io/rancher" in line)
    trial.program = f"local-path-provisioner {image.partition(':v')[2]}"
    trial.built(image, "local-path-provisioner/bin/local-path-provisioner")
    empty = trial.directory / "empty"
    empty.mkdir()
    trial.image("docker.io/library/busybox:latest", empty, base="skiff.local/toolbox:latest")
    trial.image("docker.io/library/nginx:stable-alpine", empty, base="skiff.local/toolbox:latest",
        lines=['CMD ["sleep", "infinity"]'])  # fmt: skip
    trial.apply(manifest)
    trial.rollout("deployment/local-path-provisioner", namespace="local-path-storage")
    trial.apply(source / "examples/pvc/pvc.yaml", source / "examples/pod/pod.yaml", remove=False)
    trial.wait("condition=Ready", "pod/volume-test")
    trial.inside("volume-test", "sh", "-c", "echo kept > /data/file")
    trial.kubectl("delete", "pod", "-n", trial.namespace, "volume-test", "--grace-period=1")
    trial.apply(source / "examples/pod/pod.yaml", remove=False)
    trial.wait("condition=Ready", "pod/volume-test")
    assert trial.inside("volume-test", "cat", "/data/file") == "kept"
    volume = trial.field("pvc/local-path-pvc", ".spec.volumeName")
    directory = Path(trial.field(f"pv/{volume}", ".spec.hostPath.path"))
    assert (directory / "file").read_text() == "kept\n"
    trial.kubectl("delete", "pod", "-n", "local-path-storage", "-l", "app=local-path-provisioner", "--wait=false")
    trial.kubectl("delete", "-n", trial.namespace, "pod/volume-test", "pvc/local-path-pvc", "--grace-period=1")
    trial.wait("delete", f"pv/{volume}")
    eventually(lambda: not directory.exists(), "the directory is gone")
