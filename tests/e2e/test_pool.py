"""One pass through the StorageClass `sized`. `make test SUITE=sized-volumes` has the rest."""

import subprocess

import pytest

from tests.e2e.cluster import kubectls, need
from tests.e2e.nodes import skiff, up
from tests.e2e.volume_client import VolumeClient
from tests.support.hosts.network import lan_hosts
from tests.support.waiting import eventually

pytestmark = pytest.mark.root


def test_a_volume_is_limited_expanded_and_restored_from_a_snapshot() -> None:
    need(bool(kubectls()), "there is no kubectl on this machine")
    with lan_hosts("10.89.88", "a") as [host]:
        up(host, "--pool-size=1Gi")
        site = VolumeClient(host)
        eventually(lambda: site.get("csistoragecapacities", "-A")["items"], "the pool is published", pause=0.5)
        site.claim("first")
        site.pod("first")
        fill = "dd if=/dev/zero of=/data/fill bs=1M count=280 2>&1 || true; rm /data/fill"
        site.sh("first", "echo before > /data/file")
        site.snapshot("before", "first")
        assert "No space left" in site.sh("first", f"echo after > /data/file; {fill}")
        site.resize("first", "330Mi")
        site.wait("pvc/first", ".status.capacity.storage", "330Mi")
        assert "No space left" not in site.sh("first", fill)
        site.kubectl("create", "quota", "storage", "--hard=requests.storage=500Mi")
        site.wait("quota/storage", r".status.used.requests\.storage", "330Mi")
        site.claim("second", source="VolumeSnapshot/before")
        site.wait_for_event("second", "exceeded quota")  # it requests 100Mi, but would get 256Mi
        site.kubectl("delete", "quota", "storage")
        site.pod("second")
        assert site.sh("second", "cat /data/file") == "before"
        skiff(host, "delete", "--yes")
        assert not host.directory.exists()
        assert str(host.directory) not in subprocess.check_output(["losetup"], text=True)
