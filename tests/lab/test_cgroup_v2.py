"""The default lab on Debian 13 as people run it: with systemd, Docker's own unit, and cgroup v2."""

import subprocess
from collections.abc import Iterator

import pytest

from tests.lab.compose_lab import IMAGE, UP_TIMEOUT, Lab, lab_host
from tests.support.hosts.guest import Guest, GuestSpec
from tests.support.hosts.network import Lan, state_directories
from tests.support.waiting import eventually

pytestmark = pytest.mark.timeout(3600)
LIMITED_POD = """
apiVersion: v1
kind: Pod
metadata: {name: limited}
spec:
  nodeName: worker-1
  containers:
    - {name: main, image: skiff.local/toolbox, command: [sleep, 1d], resources: {limits: {memory: 32Mi}}}
"""


@pytest.fixture
def built() -> Iterator[Lab]:
    """A lab whose image is built, which would take several times as long in a guest."""
    with lab_host() as lab:
        lab.compose("build", timeout=UP_TIMEOUT)
        yield lab


@pytest.fixture
def lab(built: Lab) -> Iterator[Lab]:
    spec = GuestSpec(3072, debian_packages=("docker.io", "docker-cli", "docker-compose"), shared=[built.clone])
    with state_directories() as directory:
        lan = Lan(directory.name, "10.89.79")
        guest = Guest(lan.host("guest", 1, directory / "guest"), spec)
        try:
            lan.create([guest])
            with built.host.popen("docker", "save", IMAGE, stdout=subprocess.PIPE) as save:
                guest.run("docker", "load", stdin=save.stdout, timeout=UP_TIMEOUT)
            yield Lab(guest, built.clone)
        finally:
            lan.close([guest])


def test_nodes_become_ready_and_pods_have_limits_and_services(lab: Lab) -> None:
    assert lab.run("docker info --format '{{.CgroupVersion}} {{.CgroupDriver}}'").stdout == "2 systemd\n"
    lab.up()
    assert lab.ready_nodes() == {"control-plane", "worker-1", "worker-2"}
    lab.kubectl("apply -f deploy/samples/hello.yaml -f -", input=LIMITED_POD)
    lab.kubectl("wait --for=condition=Ready pod/limited --timeout=600s", timeout=600)
    assert lab.kubectl("exec limited -- cat /sys/fs/cgroup/memory.max") == f"{32 << 20}\n"
    for command in (
        "curl -m5 127.0.0.1:30080",
        "docker compose exec control-plane kubectl exec limited -- wget -qO- hello",
    ):
        eventually(lambda: "hello from" in lab.run(command, check=False).stdout, command, 300, pause=2)  # noqa: B023
