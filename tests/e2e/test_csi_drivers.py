"""Other people's storage driver with its sidecars, installed by their own manifests (suite `csi`).

The directory has clones of kubernetes-csi's repositories, and in each the binaries in `bin/`, as `make build` leaves
them: csi-driver-host-path, external-attacher, -health-monitor, -provisioner, -resizer and -snapshotter, livenessprobe,
node-driver-registrar.
"""

from __future__ import annotations

import os
import shutil
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.e2e.cluster import Cluster, Kubectl, eventually, kubectls
from tests.e2e.driver_images import containers, copy_with_libraries
from tests.support.hosts.host import SKIFF

pytestmark = [pytest.mark.opt_in("SKIFF_TEST_CSI"), pytest.mark.timeout(1800)]
SOURCES = Path(os.environ.get("SKIFF_TEST_CSI", "."))
DRIVER = "hostpath.csi.k8s.io"
DEPLOY = SOURCES / "csi-driver-host-path/deploy/kubernetes-1.34/hostpath"
SNAPSHOTTER = SOURCES / "external-snapshotter"
#: The repository of each program, which is named like its image.
PROGRAMS = {
    "hostpathplugin": "csi-driver-host-path",
    "csi-provisioner": "external-provisioner",
    "csi-attacher": "external-attacher",
    "csi-resizer": "external-resizer",
    "csi-snapshotter": "external-snapshotter",
    "snapshot-controller": "external-snapshotter",
    "csi-node-driver-registrar": "node-driver-registrar",
    "livenessprobe": "livenessprobe",
    "csi-external-health-monitor-controller": "external-health-monitor",
}
RBAC = (
    "external-provisioner/deploy/kubernetes/rbac.yaml",
    "external-attacher/deploy/kubernetes/rbac.yaml",
    "external-resizer/deploy/kubernetes/rbac.yaml",
    "external-health-monitor/deploy/kubernetes/external-health-monitor-controller/rbac.yaml",
    "external-snapshotter/deploy/kubernetes/csi-snapshotter/rbac-csi-snapshotter.yaml",
    "external-snapshotter/deploy/kubernetes/snapshot-controller/rbac-snapshot-controller.yaml",
)
DOCKERFILE = """FROM skiff.local/toolbox:latest
COPY . /
ENTRYPOINT ["/{program}"]
"""


def make_image(cluster: Cluster, name: str, directory: Path) -> None:
    program = name.rpartition("/")[2].partition(":")[0]
    directory.mkdir()
    shutil.copy(SOURCES / PROGRAMS[program] / "bin" / program, directory)
    if program == "hostpathplugin":  # these two are more than busybox has
        for tool in ("losetup", "findmnt"):
            copy_with_libraries(str(shutil.which(tool)), directory)
    (directory / "Dockerfile").write_text(DOCKERFILE.format(program=program))
    # The programs have up to 70 MB, which takes minutes on a busy machine.
    cluster.run(SKIFF, "image", "build", directory, f"--tag={name}", f"--state-dir={cluster.directory}", timeout=600)


def install(cluster: Cluster, kubectl: Kubectl, directory: Path) -> None:
    """As the driver's `deploy.sh` does, which gets the same files from the network."""
    crds = sorted((SNAPSHOTTER / "client/config/crd").glob("snapshot.storage*.yaml"))
    kubectl("apply", *(f"--filename={file}" for file in (*crds, *(SOURCES / name for name in RBAC))))
    controller = (SNAPSHOTTER / "deploy/kubernetes/snapshot-controller/setup-snapshot-controller.yaml").read_text()
    names = ("driverinfo", "plugin", "snapshotclass")
    files = [controller, *((DEPLOY / f"csi-hostpath-{name}.yaml").read_text() for name in names)]
    text = "\n---\n".join(files).replace("/var/lib/kubelet", str(cluster.directory / "kubelet"))
    text = text.replace("/var/lib/csi-hostpath-data", str(directory / "data"))
    objects = [manifest for manifest in yaml.safe_load_all(text) if manifest]
    images = {container["image"] for manifest in objects for container in containers(manifest)}
    for number, image in enumerate(sorted(images)):
        make_image(cluster, image, directory / str(number))
    example = (SOURCES / "csi-driver-host-path/examples/csi-storageclass.yaml").read_text()
    kubectl("apply", "-f", "-", input=yaml.safe_dump_all([*objects, yaml.safe_load(example)]))
    kubectl("rollout", "status", "statefulset/csi-hostpathplugin", "--timeout=120s")
    kubectl("rollout", "status", "-n", "kube-system", "deployment/snapshot-controller", "--timeout=120s")


@pytest.fixture(scope="module")
def installed(cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> None:
    install(cluster, Kubectl(cluster, kubectls()[-1]), tmp_path_factory.mktemp("csi"))


def claim(name: str, size: str = "64Mi", source: tuple[str, str] | None = None, **spec: Any) -> dict[str, Any]:
    """`source`: (kind, name) of what the volume is to be filled from."""
    expected = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}, **spec}
    if source is not None:
        group = "snapshot.storage.k8s.io" if source[0] == "VolumeSnapshot" else ""
        expected["dataSource"] = {"apiGroup": group, "kind": source[0], "name": source[1]}
    body = {"storageClassName": "csi-hostpath-sc", **expected}
    return {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}, "spec": body}


def pod(name: str, script: str, volume: dict[str, Any], **container: Any) -> dict[str, Any]:
    """Runs the script with the volume at /data, then sleeps."""
    use = container or {"volumeMounts": [{"name": "data", "mountPath": "/data"}]}
    command = ["sh", "-c", f"set -e; {script}; touch /tmp/done; sleep 3600"]
    probe = {"exec": {"command": ["test", "-e", "/tmp/done"]}, "periodSeconds": 1, "timeoutSeconds": 30}
    main = {"name": "main", "image": "skiff.local/toolbox:latest", "command": command, "readinessProbe": probe, **use}
    spec = {"terminationGracePeriodSeconds": 0, "containers": [main], "volumes": [{"name": "data", **volume}]}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}


def of(claim: str) -> dict[str, Any]:
    return {"persistentVolumeClaim": {"claimName": claim}}


class CsiHarness:
    def __init__(self, kubectl: Kubectl, namespace: str) -> None:
        self.kubectl = kubectl
        self.namespace = namespace

    def apply(self, *objects: dict[str, Any]) -> None:
        self.kubectl("apply", "-n", self.namespace, "-f", "-", input=yaml.safe_dump_all(objects))

    def ready(self, *pods: str) -> None:
        names = [f"pod/{name}" for name in pods]
        self.kubectl("wait", "-n", self.namespace, "--for=condition=Ready", *names, "--timeout=120s", timeout=150)

    def inside(self, pod: str, *command: str) -> str:
        return self.kubectl("exec", "-n", self.namespace, pod, "--", *command).stdout

    def attached(self) -> list[str]:
        items = self.kubectl.json("get", "volumeattachments")["items"]
        return [item["spec"]["source"]["persistentVolumeName"] for item in items]

    def field(self, what: str, path: str) -> str:
        return self.kubectl("get", what, "-n", self.namespace, f"-o=jsonpath={{{path}}}").stdout


@pytest.fixture
def bench(installed: None, newest: Kubectl, namespace: str) -> CsiHarness:
    return CsiHarness(newest, namespace)


def test_volume_is_provisioned_shared_expanded_cloned_and_deleted(bench: CsiHarness) -> None:
    bench.apply(claim("data"), pod("writer", "echo kept > /data/file", of("data")))
    bench.ready("writer")
    bench.apply(pod("reader", "cat /data/file", of("data")), claim("copy", source=("PersistentVolumeClaim", "data")))
    bench.apply(pod("copier", "cat /data/file", of("copy")))
    bench.ready("reader", "copier")
    assert bench.inside("copier", "cat", "/data/file") == "kept\n"
    size = '{"spec": {"resources": {"requests": {"storage": "128Mi"}}}}'
    bench.kubectl("patch", "pvc", "data", "-n", bench.namespace, "-p", size)
    eventually(lambda: bench.field("pvc/data", ".status.capacity.storage") == "128Mi", "it grows while in use", 180)
    volume = bench.field("pvc/data", ".spec.volumeName")
    bench.kubectl("delete", "-n", bench.namespace, "pod/writer", "pod/reader", "pvc/data")
    bench.kubectl("wait", "--for=delete", f"pv/{volume}", "--timeout=120s", timeout=150)
    eventually(lambda: volume not in bench.attached(), "it is detached")
    assert "FailedMount" not in bench.kubectl("get", "events", "-n", bench.namespace).stdout


def test_a_snapshot_becomes_a_volume(bench: CsiHarness) -> None:
    bench.apply(claim("data"), pod("writer", "echo before > /data/file; sync", of("data")))
    bench.ready("writer")
    source = {"volumeSnapshotClassName": "csi-hostpath-snapclass", "source": {"persistentVolumeClaimName": "data"}}
    kind = {"apiVersion": "snapshot.storage.k8s.io/v1", "kind": "VolumeSnapshot"}
    bench.apply({**kind, "metadata": {"name": "then"}, "spec": source})
    eventually(lambda: bench.field("volumesnapshot/then", ".status.readyToUse") == "true", "the snapshot is ready")
    bench.inside("writer", "sh", "-c", "echo after > /data/file")
    bench.apply(claim("old", source=("VolumeSnapshot", "then")), pod("reader", "cat /data/file", of("old")))
    bench.ready("reader")
    assert bench.inside("reader", "cat", "/data/file") == "before\n"


def test_a_raw_device(bench: CsiHarness) -> None:
    device = {"volumeDevices": [{"name": "data", "devicePath": "/dev/raw"}]}
    bench.apply(claim("raw", volumeMode="Block"), pod("writer", "echo kept > /dev/raw; sync", of("raw"), **device))
    bench.ready("writer")
    bench.kubectl("delete", "pod", "writer", "-n", bench.namespace)
    bench.apply(pod("reader", "test -b /dev/raw", of("raw"), **device))
    bench.ready("reader")
    assert bench.inside("reader", "head", "-c5", "/dev/raw") == "kept\n"


def test_volumes_that_belong_to_a_pod(bench: CsiHarness) -> None:
    template = {"volumeClaimTemplate": {"spec": claim("x")["spec"]}}
    bench.apply(pod("inline", "touch /data/file", {"csi": {"driver": DRIVER}}))
    bench.apply(pod("generic", "touch /data/file", {"ephemeral": template}))
    bench.ready("inline", "generic")
    bench.kubectl("delete", "pod", "--all", "-n", bench.namespace)
    eventually(lambda: not bench.kubectl.json("get", "pvc", "-n", bench.namespace)["items"], "the claim goes, too")


def test_a_driver_that_starts_again_finds_its_volumes(bench: CsiHarness) -> None:
    bench.apply(claim("data"), pod("writer", "echo kept > /data/file", of("data")))
    bench.ready("writer")
    bench.kubectl("delete", "pod", "csi-hostpathplugin-0")
    bench.kubectl("rollout", "status", "statefulset/csi-hostpathplugin", "--timeout=120s", timeout=150)
    assert bench.inside("writer", "cat", "/data/file") == "kept\n"
    bench.kubectl("delete", "pod", "writer", "-n", bench.namespace)
    bench.apply(pod("reader", "cat /data/file", of("data")))
    bench.ready("reader")
