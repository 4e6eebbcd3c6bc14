"""Starting, stopping and deleting rootless clusters, and skiff's other commands on them."""

import json
import re
from dataclasses import replace

import pytest

from cri_shim.images.builtin_images import toolbox_image
from cri_shim.images.image_build import oci_archive
from tests.e2e.cluster import ROOT, eventually
from tests.e2e.rootless.pods import CURL, expect, output_of
from tests.support.hosts.host import Host
from tests.support.hosts.rootless import ADDRESS, User

pytestmark = pytest.mark.timeout(900)
HELLO = ROOT / "deploy/samples/hello.yaml"


def test_one_error_has_the_commands_for_all_missing_prerequisites(host: Host, user: User) -> None:
    host.sh("chmod 600 /dev/net/tun; echo other:9000000:65536 > /etc/subgid")
    host.sh(f"rmdir /sys/fs/cgroup/pids/skiff-{user.sh('id -u')}")
    error = user.sh("skiff dev --containers -- true", fails=True)
    commands = [line for line in error.splitlines() if "sudo " in line]
    assert len(commands) == 3, error
    for command in commands:
        host.run("bash", "-c", 'sudo() { [ $1 = modprobe ] || "$@"; };' + command)
    assert (
        user.sh("skiff dev --containers -- sh -c 'skiffctl get nodes -o name; exit 7' || echo $?") == "node/node-1\n7"
    )


def test_a_killed_temporary_cluster_leaves_only_its_images(host: Host, user: User) -> None:
    archive = host.path(f"{user.home}/image.tar")
    archive.write_bytes(oci_archive(toolbox_image(name="example.test/loaded:1")))
    storage = {"filesystem": {"rootdirectory": "/var/lib/registry"}}
    host.write("/run/registry.yaml", json.dumps({"version": "0.1", "storage": storage, "http": {"addr": ":5000"}}))
    host.sh("docker-registry serve /run/registry.yaml > /var/log/registry.log 2>&1 &")
    image = host.sh(f"buildah pull -q docker-archive:{user.home}/image.tar").strip()
    eventually(
        lambda: host.run("buildah", "push", "--tls-verify=false", image, "localhost:5000/library/pulled:1"), "push"
    )

    pid, kubeconfig = user.start_cluster(f"--registry-mirror=docker.io=http://{ADDRESS}:5000")
    shell = replace(user, kubeconfig=kubeconfig)
    loopback = "nc -w 2 10.0.2.2 5000 </dev/null 2>/dev/null || echo unreachable"
    assert output_of(shell, "pull", loopback, {"image": "pulled:1"}) == "unreachable"
    assert shell.sh("skiff image load image.tar") == "example.test/loaded:1"
    shell.sh(f"skiffctl apply -f {HELLO}")
    expect(shell, f"{CURL} localhost:30080", "hello from")
    assert "in use" in user.sh("skiff dev --prune")
    user.sh(f"kill -9 {pid}")
    eventually(lambda: not user.processes(), "all processes to exit")

    pid, _ = user.start_cluster()
    assert shell.sh("skiffctl get pods,deployments -o name") == ""
    for name, image in (("pulled", "pulled:1"), ("loaded", "example.test/loaded:1")):
        assert output_of(shell, name, "echo cached", {"image": image}) == "cached"
    user.sh(f"kill -INT {pid}")
    eventually(lambda: not user.processes(), "all processes to exit")
    assert user.sh("ls .cache/skiff/rootless/1").split() == ["cache", "rootless.json"]
    assert (
        user.sh("skiff dev --prune >&2; find .cache/skiff/rootless /sys/fs/cgroup/*/skiff-$(id -u) -mindepth 1 -type d")
        == ""
    )


def test_clusters_run_side_by_side_and_with_roots(host: Host, user: User) -> None:
    host.skiff("up", host.cgroup_flag)
    try:
        components = host.pids()
        clusters = [user.start_cluster(flags) for flags in ("--state-dir=kept", "")]
        kept, temporary = (replace(user, kubeconfig=kubeconfig) for _, kubeconfig in clusters)
        for shell, greeting in ((kept, "first"), (temporary, "second")):
            shell.sh("skiffctl apply -f -", HELLO.read_text().replace("hello from", greeting).replace("s: 3", "s: 1"))
            expect(shell, f"{CURL} $(skiff service hello --url)", greeting)
        assert "running already" in user.sh("skiff dev --containers --state-dir=kept", fails=True)
        temporary.sh("skiff down")
        user.sh(f"kill -9 {clusters[0][0]}")
        eventually(lambda: not user.processes(), "all processes to exit")
        host.skiff("status")
        assert host.pids() == components
    finally:
        host.delete_node()
    assert "is not running" in kept.sh("skiff status", fails=True)
    user.start_cluster("--state-dir=kept")
    expect(kept, f"{CURL} localhost:30080", "first")
    assert user.sh("touch kept/notes; skiff delete --state-dir=kept --yes >&2; ls kept") == "notes"
    assert user.processes() == []
    assert "not empty" in user.sh("skiff dev --containers --state-dir=kept", fails=True)


def test_dashboard_lessons_and_an_interactive_pod(shell: User) -> None:
    shell.sh("skiff status; skiff logs kubelet")
    url = re.findall(r"https://127.0.0.1\S+", shell.sh("skiff dashboard --account=default/default"))[0]
    assert "<html" in shell.sh(f"{CURL} -k {url}")
    assert "OLLEH" in shell.sh("kubectl run b --image=skiff.local/toolbox --restart=Never --rm -i -- rev", "HELLO\n")
    shell.sh(f"skiffctl learn test {ROOT}/skiff/learn/lessons/no-answer --here --whole-cluster --yes", timeout=600)
