"""`make test SUITE=hardened`: what `skiff up --profile=hardened` promises, also on nodes that join."""

import json

import pytest

from tests.e2e.cluster import NODE_IP, Cluster, Kubectl, eventually
from tests.e2e.worker import WORKER_IP, second_host

pytestmark = pytest.mark.opt_in
TOOLBOX = "--image=skiff.local/toolbox:latest", "--image-pull-policy=IfNotPresent"


def anonymous_status(cluster: Cluster, address: str, path: str) -> str:
    return cluster.run("curl", "-sk", "-o/dev/null", "-w%{http_code}", f"https://{address}:6443{path}").stdout


def assert_pods_are_confined(kubectl: Kubectl, namespace: str, node: str) -> None:
    overrides = json.dumps({"spec": {"nodeName": node, "terminationGracePeriodSeconds": 0}})
    eventually(lambda: kubectl("get", "-n", namespace, "serviceaccount/default"), "the ServiceAccount exists")
    assert "restricted" in kubectl("run", "one", "-n", namespace, *TOOLBOX, f"--overrides={overrides}").stderr
    kubectl("wait", "-n", namespace, "pod/one", "--for=condition=Ready", "--timeout=90s")
    command = (
        "exec",
        "-n",
        namespace,
        "one",
        "--",
        "sh",
        "-c",
        "grep Seccomp: /proc/1/status; cat /proc/1/oom_score_adj",
    )
    assert eventually(lambda: kubectl(*command), "exec works").stdout.split() == ["Seccomp:", "2", "1000"]
    denied = kubectl("exec", "-n", namespace, "one", "--", "mknod", "/null", "c", "1", "3", check=False)
    assert "not permitted" in denied.stderr
    kubectl("delete", "-n", namespace, "pod/one")


def test_anonymous_requests_are_rejected(cluster: Cluster) -> None:
    for path in ("/version", "/readyz", "/api/v1/namespaces/kube-public/configmaps/cluster-info"):
        assert anonymous_status(cluster, NODE_IP, path) == "401"


def test_pod_security_seccomp_and_no_long_lived_token(newest: Kubectl, namespace: str) -> None:
    assert_pods_are_confined(newest, namespace, "e2e")
    denied = newest("run", "root", "-n", namespace, *TOOLBOX, "--privileged", check=False)
    assert 'violates PodSecurity "baseline' in denied.stderr
    assert not newest.json("get", "secrets", "-A", "--field-selector=type=kubernetes.io/service-account-token")["items"]


def test_the_audit_log_names_secrets_without_their_content(cluster: Cluster, newest: Kubectl, namespace: str) -> None:
    newest("create", "secret", "generic", "audited", "-n", namespace, "--from-literal=private-field=x")
    log = cluster.directory / "log/audit.log"
    eventually(lambda: '"name":"audited"' in log.read_text(), "the request is logged")
    assert "private-field" not in log.read_text()


@pytest.mark.parametrize("role", ["worker", "control-plane"])
def test_a_node_joins_and_inherits_the_profile(cluster: Cluster, newest: Kubectl, namespace: str, role: str) -> None:
    with second_host(cluster, role) as node:
        command = cluster.skiff("token", "create", *(["--control-plane"] if role != "worker" else [])).stdout.split()
        own = f"--node-name={role}", node.cgroup_flag
        node.join(*command[2:], *own)
        assert_pods_are_confined(newest, namespace, role)
        if role == "control-plane":
            assert anonymous_status(cluster, WORKER_IP, "/version") == "401"
    newest("delete", "node", role, "--ignore-not-found")
