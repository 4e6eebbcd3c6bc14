"""What pods can do on a rootless node. `make test SUITE=vm` runs these on systemd and cgroup v2."""

import json

import pytest

from tests.e2e.cluster import ROOT, eventually
from tests.e2e.rootless.pods import CURL, create, expect, output_of
from tests.support.hosts.rootless import User


@pytest.fixture(scope="module")
def hello(shell: User) -> None:
    shell.sh("skiffctl apply -f -", (ROOT / "deploy/samples/hello.yaml").read_text())
    expect(shell, f"{CURL} localhost:30080", "hello from hello-")


def test_node_ports_and_ingresses_are_on_localhost_and_only_there(shell: User, hello: None) -> None:
    assert shell.sh("skiff service hello --url") == "http://127.0.0.1:30080"
    shell.sh("skiffctl create ingress hello --rule='hello.test/*=hello:80'")
    expect(shell, f"{CURL} -H Host:hello.test localhost:8080", "hello from")
    addresses = [line.split()[3] for line in shell.sh("ss -Hltnp").splitlines() if "users:" in line]
    assert {address.rpartition(":")[0] for address in addresses} == {"127.0.0.1"}
    shell.sh("skiffctl delete ingress hello")
    eventually(lambda: ":8080 " not in shell.sh("ss -Hltn"), "the port to close")


def test_dns_exec_and_network_policy(shell: User, hello: None) -> None:
    create(shell, "client", "sleep 1d")
    request = r"printf 'GET / HTTP/1.0\r\n\r\n' | skiffctl exec -i client -- sh -c 'nc -w 5 hello 80 || echo blocked'"
    expect(shell, request, "hello from")
    policy = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "deny"}}
    shell.sh("skiffctl create -f -", json.dumps({**policy, "spec": {"podSelector": {}}}))
    expect(shell, request, "blocked")
    shell.sh("skiffctl delete networkpolicy deny")
    expect(shell, request, "hello from")


def test_top(shell: User, hello: None) -> None:
    expect(shell, "skiffctl top pods", "hello-")
    expect(shell, "skiffctl top nodes", "Mi")


def test_a_volume_with_fs_group_and_sub_path(shell: User) -> None:
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
    claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data"}, "spec": spec}
    shell.sh("skiffctl create -f -", json.dumps(claim))
    owner = output_of(
        shell,
        "volume",
        "touch /data/file; stat -c %u:%g /data/file",
        {"volumeMounts": [{"name": "data", "mountPath": "/data", "subPath": "inner"}]},
        volumes=[{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}],
        securityContext={"runAsUser": 1000, "fsGroup": 2000},
    )
    assert owner == "1000:2000"


def test_a_guaranteed_pod_has_its_limits(shell: User) -> None:
    script = "cd /sys/fs/cgroup; cat memory.max cpu.max 2>/dev/null || cat */memory.limit_in_bytes cpu/*quota_us"
    limits = output_of(shell, "guaranteed", script, {"resources": {"limits": {"cpu": "500m", "memory": "64Mi"}}})
    assert limits.split()[:2] == [str(64 << 20), "50000"]


def test_oom_kill(shell: User) -> None:
    script = "exec dd if=/dev/zero of=/dev/null bs=200M count=1"
    create(shell, "greedy", script, {"resources": {"limits": {"memory": "32Mi"}}})
    expect(shell, "skiffctl get pod greedy", "OOMKilled")


def test_privileged(shell: User) -> None:
    container = {"securityContext": {"privileged": True}}
    assert output_of(shell, "privileged", "mount -t tmpfs x /tmp; echo mounted", container) == "mounted"


def test_host_namespaces_are_the_nodes(shell: User) -> None:
    seen = output_of(shell, "host", "ls /sys/class/net; ps", hostNetwork=True, hostPID=True)
    assert "tap0" in seen
    assert "containerd" in seen
    assert "eth0" not in seen.split()


def test_a_shared_pid_namespace(shell: User) -> None:
    assert output_of(shell, "shared", "cat /proc/1/comm", shareProcessNamespace=True) == "pause"


def test_unmapped_ids_get_a_clear_error(shell: User) -> None:
    create(shell, "user", "true", securityContext={"runAsUser": 1000001})
    create(shell, "no-volumes", "true", securityContext={"runAsUser": 1000002}, automountServiceAccountToken=False)
    create(shell, "group", "true", securityContext={"fsGroup": 1000003})
    for number in ("UID 1000001", "UID 1000002", "GID 1000003"):
        expect(shell, "skiffctl get events", f"{number} is not mapped on this rootless node")
    shell.sh("skiffctl delete pods user no-volumes group --wait=false")


def test_a_rebuild_names_the_workloads_with_the_old_image(shell: User) -> None:
    shell.write(
        "app/Dockerfile", "FROM skiff.local/toolbox\nRUN echo built > /log\nCOPY version /\nSTOPSIGNAL SIGKILL\n"
    )
    build = "cd app; echo {} > version; skiff image build -t app:dev . 2>&1".format
    shell.sh(build("one"))
    shell.sh("skiffctl create deployment app --image=app:dev -- sleep 1d")
    expect(shell, "skiffctl exec deploy/app -- cat /log /version", "built\none")
    assert shell.sh(build("one")).endswith("\ndocker.io/library/app:dev"), "neither a hint nor a warning follows"
    assert "kubectl rollout restart -n default deployment/app" in shell.sh(build("two"))
    shell.sh("skiffctl rollout restart deployment/app")
    expect(shell, "skiffctl exec deploy/app -- cat /log /version", "built\ntwo")


def test_a_build_does_not_change_its_context(shell: User) -> None:
    step = "RUN --mount=type=bind,target=/src,rw rm -r /src/code && mkdir /src/code"
    shell.write("sources/Dockerfile", f"FROM skiff.local/toolbox\n{step}\n")
    shell.sh("cd sources; mkdir code; echo kept > code/main; skiff image build -t cleaned .")
    assert shell.sh("cat sources/code/main") == "kept"
