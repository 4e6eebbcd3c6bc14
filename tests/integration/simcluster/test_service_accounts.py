"""Operators run as their ServiceAccount, and the reports say which RBAC rules they lack and which they never use."""

import base64
import json
import os
import queue
import ssl
from pathlib import Path

import httpx
import pytest
import yaml

from skiff.testing import Cluster, ClusterError

RBAC = """
{apiVersion: v1, kind: ServiceAccount, metadata: {name: robot}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: robot}
rules:
- {apiGroups: [""], resources: [pods, services], verbs: [list, delete]}
- {apiGroups: [""], resources: [configmaps], resourceNames: [kube-root-ca.crt], verbs: [get]}
- {apiGroups: [rbac.authorization.k8s.io], resources: [roles], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: robot}
roleRef: {kind: Role, name: robot}
subjects: [{kind: ServiceAccount, name: robot}]
"""
CORE = "/api/v1/namespaces/default"


def client(kubeconfig: Path) -> httpx.Client:
    config = json.loads(kubeconfig.read_text())
    cluster = config["clusters"][0]["cluster"]
    context = ssl.create_default_context(cadata=base64.b64decode(cluster["certificate-authority-data"]).decode())
    headers = {"authorization": f"Bearer {config['users'][0]['user']['token']}"}
    return httpx.Client(base_url=cluster["server"], verify=context, headers=headers, timeout=60)


def test_denial_shows_in_the_failure(cluster: Cluster) -> None:
    codes: queue.Queue[int] = queue.Queue()

    async def operator() -> None:
        with client(Path(os.environ["KUBECONFIG"])) as api:
            codes.put(api.get(f"{CORE}/secrets/db").status_code)

    with pytest.raises(ClusterError, match="robot"), cluster.run_operator(operator, service_account="robot"):
        pass
    cluster.apply(RBAC)
    with cluster.run_operator(operator, service_account="default/robot"):
        assert codes.get(timeout=60) == 403
        with pytest.raises(AssertionError) as failure:
            cluster.wait("pod/x", "Ready", timeout=0)
    assert 'in namespace default:\n- {apiGroups: [""], resources: ["secrets"], verbs: ["get"]}' in str(failure.value)
    assert os.environ["KUBECONFIG"] == str(cluster.kubeconfig)


def test_reported_role_is_sufficient_and_minimal(cluster: Cluster) -> None:
    def work(api: httpx.Client) -> None:
        for path in ("/apis", f"{CORE}/pods", f"{CORE}/configmaps/kube-root-ca.crt"):
            api.get(path).raise_for_status()
        rules = [{"apiGroups": [""], "resources": ["services"], "verbs": ["list"]}]  # it must hold what it grants
        role = {"metadata": {"generateName": "x"}, "rules": rules}
        api.post("/apis/rbac.authorization.k8s.io/v1/namespaces/default/roles", json=role).raise_for_status()

    cluster.apply(RBAC)
    assert cluster.is_allowed("system:serviceaccount:default:robot", "delete", "pods"), "a review is no use of a rule"
    with client(cluster.service_account_kubeconfig("robot")) as api:
        work(api)
        report = cluster.rbac_report()
        (role,) = yaml.safe_load_all(report)
        assert [(*rule["resources"], *rule.get("resourceNames", ()), *rule["verbs"]) for rule in role["rules"]] == [
            ("configmaps", "kube-root-ca.crt", "get"),
            ("pods", "list"),
            ("services", "list"),
            ("roles", "create"),
        ]
        assert "denied" not in report
        unused = yaml.safe_load(report.partition("never used:")[2].replace("# ", ""))
        assert [(*rule["resources"], *rule["verbs"]) for rule in unused] == [("pods", "delete"), ("services", "delete")]
        cluster.apply(report)
        work(api)
        assert api.delete(f"{CORE}/pods/x").status_code == 403
