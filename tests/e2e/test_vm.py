"""`make test SUITE=vm`: what a host with systemd, AppArmor and cgroups of version 2 does for pods."""

from __future__ import annotations

import asyncio
import re
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from skiff_pb.cri import runtime_pb2 as cri
from skiff_pb.deviceplugin import v1beta1_pb2 as api
from tests.e2e.applications import apply, ready_pods, web
from tests.e2e.cluster import Kubectl, eventually
from tests.e2e.virtual_machine import Machine
from tests.support.device_plugin import DevicePlugin

pytestmark = pytest.mark.opt_in("SKIFF_TEST_VM")
MARKER_POD = Path(__file__).parents[1] / "installation/boot-pods.yaml"
LIMITED = """
apiVersion: v1
kind: Pod
metadata: {name: limited}
spec:
  restartPolicy: Never
  containers:
  - name: main
    image: skiff.local/toolbox
    command: [sh, -c, "trap 'exit 0' TERM; while :; do sleep 1; done"]
    resources: {limits: {cpu: 250m, memory: 64Mi}}
  - name: greedy
    image: skiff.local/toolbox
    command: [sh, -c, "tail /dev/zero; sleep 99999"]
    resources: {limits: {memory: 16Mi}}
  - name: device
    image: skiff.local/toolbox
    command: [sh, -c, "head -c 1 /dev/given | wc -c; sleep 99999"]
    resources: {limits: {example.com/disk: 1}}
"""
#: The limits, the profile, and the host's disk, which only the cgroup keeps from root in a container.
LOOK = """
cat /sys/fs/cgroup/memory.max /sys/fs/cgroup/cpu.max /proc/self/attr/current
IFS=: read major minor </sys/block/vda/dev; mknod /tmp/disk b $major $minor; head -c 1 /tmp/disk 2>&1 || true
"""
NOBODY = {
    "apiVersion": "networking.k8s.io/v1",
    "kind": "NetworkPolicy",
    "metadata": {"name": "nobody"},
    "spec": {"podSelector": {}, "policyTypes": ["Ingress"]},
}


async def offer_the_disk(directory: Path) -> None:
    """A device plugin on this host. `directory` leads to the kubelet's in the machine."""
    disk = cri.Device(container_path="/dev/given", host_path="/dev/vda", permissions="r")
    response = api.ContainerAllocateResponse(devices=[disk])
    await DevicePlugin(directory, "example.com/disk", ["vda"], answer=response).start()
    await asyncio.Event().wait()


@pytest.fixture
def plugin(cluster: Machine) -> Iterator[None]:
    here, there = cluster.directory.parent, "/var/lib/kubelet/device-plugins"
    program, *words = cluster.command("sleep", "infinity")
    ways = ("-L", f"{here}/kubelet.sock:{there}/kubelet.sock", "-R", f"{there}/disk.sock:{here}/disk.sock")
    with subprocess.Popen([program, *ways, *words]) as ssh:
        try:
            eventually(lambda: cluster.inside(f"ls {there}/disk.sock"), "a way to the kubelet's sockets")
            threading.Thread(target=asyncio.run, args=(offer_the_disk(here),), daemon=True).start()
            yield
        finally:
            ssh.terminate()


def test_limits_apparmor_and_devices(cluster: Machine, newest: Kubectl, namespace: str, plugin: None) -> None:
    facts = "uname -rm; systemctl --version; containerd --version; runc --version; stat -fc %T /sys/fs/cgroup"
    print(cluster.inside(facts))
    apply(newest, namespace, LIMITED)

    def said() -> str:
        return newest("exec", "-n", namespace, "limited", "-c", "main", "--", "sh", "-c", LOOK).stdout

    expected = rf"{64 << 20}\n25000 100000\n\S+ \(enforce\)\nhead: /tmp/disk: Operation not permitted\n"
    shown = eventually(said, "exec")
    assert re.fullmatch(expected, shown), shown
    assert eventually(lambda: newest("logs", "-n", namespace, "limited", "-c", "device").stdout, "its device") == "1\n"
    # The kernel kills `tail` alone, unless it is told to end the container as a whole.
    eventually(lambda: "OOMKilled" in newest("get", "pod", "-n", namespace, "limited", "-o", "json").stdout, "a kill")
    eventually(lambda: newest("top", "pod", "-n", namespace, "limited", "--containers").stdout, "its use is known")


def test_pods_and_policies_return_after_a_reboot(cluster: Machine, newest: Kubectl, namespace: str) -> None:
    newest("apply", "-n", namespace, "-f", "-", input=web(2) + yaml.safe_dump(NOBODY, explicit_start=True))
    newest("rollout", "status", "-n", namespace, "deployment/web", "--timeout=90s")
    before = {pod["metadata"]["uid"] for pod in ready_pods(newest, namespace)}

    def answer() -> str:
        """What one pod hears from the other."""
        one, other = ready_pods(newest, namespace)
        ask = f"timeout 20 wget -qO- http://{other['status']['podIP']}:8080/cgi-bin/hostname || echo refused"
        return newest("exec", "-n", namespace, one["metadata"]["name"], "--", "sh", "-c", ask).stdout.strip()

    assert answer() == "refused"
    apply(newest, namespace, MARKER_POD.read_text())
    eventually(lambda: cluster.inside("cat /srv/marker/events") == "start", "the pod that records its shutdown")
    assert "/session-" in cluster.inside("cat /proc/self/cgroup"), "commands must run in a login session"
    cluster.inside("skiff install")
    assert set(cluster.inside("ps -o unit= -p $(pgrep -d, '^(containerd|haproxy)')").split()) == {"skiff.service"}
    earlier = cluster.booted()
    cluster.inside("systemctl reboot", check=False)
    cluster.booted(earlier)
    assert cluster.inside("cat /srv/marker/events").split()[:3] == ["start", "preStop", "SIGTERM"]
    assert cluster.inside("systemctl is-active containerd haproxy", check=False).split() == ["inactive"] * 2
    eventually(lambda: newest("delete", "-n", namespace, "pod/marker", "--ignore-not-found"), "the API")

    def after() -> set[str]:
        running_pods = ready_pods(newest, namespace)
        assert all(pod["status"]["containerStatuses"][0]["restartCount"] for pod in running_pods)
        return {pod["metadata"]["uid"] for pod in running_pods}

    eventually(lambda: after() == before, "the same pods run again")
    assert eventually(answer, "exec") == "refused"
    newest("delete", "-n", namespace, "networkpolicy/nobody")
    eventually(lambda: answer().startswith("web-"), "an answer without the policy")


def test_an_upgrade_changes_services_and_leaves_pods_alone(cluster: Machine, newest: Kubectl, namespace: str) -> None:
    """To this version in another directory, whose files are links."""
    newest("apply", "-n", namespace, "-f", "-", input=web(1))
    newest("rollout", "status", "-n", namespace, "deployment/web", "--timeout=90s")
    (before,) = ready_pods(newest, namespace)
    with_paths = "/newer/.venv/bin /newer/.venv/lib/python3*/site-packages/__editable__*"
    cluster.inside(f"cp -al /skiff /newer; grep -rlIZ /skiff/ {with_paths} | xargs -0 sed -i s,/skiff/,/newer/,g")
    cluster.inside("skiff install")
    print(cluster.inside("/newer/.venv/bin/skiff upgrade"))
    assert "ExecStart=/newer/.venv/bin/" in cluster.inside("systemctl cat skiff")
    assert not cluster.inside("pgrep -af '^/skiff/.venv/bin/python -m'", check=False)
    (after,) = eventually(lambda: ready_pods(newest, namespace), "the pod")
    assert after["status"]["containerStatuses"] == before["status"]["containerStatuses"]
    newest("scale", "-n", namespace, "deployment/web", "--replicas=2")
    eventually(lambda: len(ready_pods(newest, namespace)) == 2, "a second pod")
