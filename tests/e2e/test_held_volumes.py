"""`make test SUITE=restores`: real pods wait for volumes from a backup that is marked `hooks`.

The tests share the cluster, and run in order.
"""

import re
from collections.abc import Iterator

import pytest

from cri_shim.images.builtin_images import TOOLBOX_IMAGE
from tests.e2e.backups import prepare_repository, repository_flags
from tests.e2e.nodes import skiff, up
from tests.e2e.volume_client import VolumeClient
from tests.support.hosts.network import lan_hosts
from tests.support.waiting import eventually

pytestmark = [pytest.mark.opt_in, pytest.mark.incremental, pytest.mark.timeout(1200)]
#: The PVCs are named after their classes. A pod with both is backed up without a snapshot.
CLAIMS = "standard", "sized"
KEYS = [f"default/{claim}" for claim in CLAIMS]
WRITER = "while sleep 0.05; do date >> /standard/log; done"


class TwoVolumeNode(VolumeClient):
    #: The ID of the backup that is marked `hooks`.
    torn = ""

    def start(self, name: str, script: str = "sleep 86400") -> None:
        mounts = [{"name": claim, "mountPath": f"/{claim}"} for claim in CLAIMS]
        container = {"name": "app", "image": TOOLBOX_IMAGE, "command": ["sh", "-ec", script], "volumeMounts": mounts}
        volumes = [{"name": claim, "persistentVolumeClaim": {"claimName": claim}} for claim in CLAIMS]
        self.create("Pod", name, {"terminationGracePeriodSeconds": 1, "containers": [container], "volumes": volumes})
        self.kubectl("annotate", "pod", name, f"backup.skiff.dev/pre-hook=echo {name} > /sized/dump")

    def with_repository(self, *words: str, code: int = 0) -> str:
        return skiff(self.host, *words, *repository_flags(self.host), code=code)

    def back_up(self, mark: str) -> str:
        [identifier] = re.findall(r"backup (\w+) is in", self.with_repository("backup", "create"))
        [row] = (line for line in self.with_repository("backup", "list").splitlines() if identifier[:8] in line)
        assert all(f"{key}({mark}" in row for key in KEYS)
        return identifier

    def restore(self, *words: str) -> None:
        output = self.with_repository("restore", *words, f"--backup={self.torn}", "--overwrite-volumes", code=3)
        assert "skiff volumes release" in output

    def wait_until_held(self, count: int) -> None:
        eventually(
            lambda: skiff(self.host, "volumes", "status").count("NeedsRepair") == count, "held", seconds=90, pause=3
        )


@pytest.fixture(scope="module")
def site() -> Iterator[TwoVolumeNode]:
    with lan_hosts("10.89.71", "a") as [host]:
        prepare_repository(host)
        up(host, "--pool-size=2Gi", "--clock-step-delay=2h")
        yield TwoVolumeNode(host)
        skiff(host, "delete", "--yes")


def test_a_pod_with_a_hook_is_paused_unless_it_forbids_that(site: TwoVolumeNode) -> None:
    eventually(lambda: site.get("csistoragecapacities", "-A")["items"], "the pool is published", pause=0.5)
    for claim in CLAIMS:
        site.claim(claim, storage_class=claim)
    site.start("app", WRITER)
    site.sh("app", "true")
    site.back_up("consistent;paused")
    site.kubectl("annotate", "pod", "app", "backup.skiff.dev/max-pause=0s")
    site.torn = site.back_up("hooks")
    assert "<no description>" not in site.kubectl("explain", "volumetransfer.spec")


def test_a_full_restore_holds_the_volumes(site: TwoVolumeNode) -> None:
    site.restore("cluster", "--yes")
    skiff(site.host, "up", "--no-kubeconfig")
    site.wait_for_event("app", "skiff volumes release")
    site.wait_until_held(2)
    skiff(site.host, "volumes", "release", *KEYS)
    site.sh("app", "true")
    site.kubectl("delete", "pod", "app")


def test_only_the_repair_pod_runs_until_the_release(site: TwoVolumeNode) -> None:
    for key in KEYS:
        site.restore("pvc", key)
    for name in ("workload", "repair"):
        site.start(name)
        site.wait_for_event(name, "skiff volumes release")
    for key in KEYS:
        skiff(site.host, "volumes", "repair", key, "--pod=repair")
    site.sh("repair", "echo repaired > /standard/log")
    site.back_up("inconsistent")
    assert "PVC default/sized is on hold" in site.host.skiff("status", "--timeout=120s", check=False).stdout
    assert "repair pod still has" in skiff(site.host, "volumes", "release", *KEYS, code=1)
    site.kubectl("delete", "pod", "repair")
    assert site.get("pod", "workload")["status"]["phase"] == "Pending"
    skiff(site.host, "volumes", "release", *KEYS)
    assert site.sh("workload", "cat /standard/log /sized/dump").split() == ["repaired", "app"]
    site.back_up("consistent")


def test_a_copy_is_held_and_can_be_deleted(site: TwoVolumeNode) -> None:
    site.restore("pvc", "default/standard", "--as=default/copy")
    site.wait_until_held(1)
    site.remove("copy")
