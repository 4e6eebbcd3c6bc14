"""Commands of skiffctl against a test cluster."""

from __future__ import annotations

import subprocess
import sys
from base64 import b64encode
from pathlib import Path
from typing import Any

import httpx
import pytest
from cryptography.hazmat.primitives.asymmetric import ec

from apimachinery import Obj
from kubeclient.certificate_request import CLIENT_SIGNER, CertificateSubject, build_csr
from kubeclient.rest import MERGE_PATCH
from skiff.ctl.__main__ import run
from skiff.ctl.client import CliRestClient
from skiff.testing import Cluster

WEB = """
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec: {containers: [{name: web, image: web, ports: [{name: http, containerPort: 8080}]}]}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{name: main, port: 80, targetPort: http}]}
"""


@pytest.mark.slow
def test_local_ports_lead_to_pods(cluster: Cluster) -> None:
    cluster.simulate_pods("app=web", ports={8080: "hello\n"})
    cluster.apply(WEB)
    cluster.wait("pod/web", "Ready")
    command = [sys.executable, "-m", "skiff.ctl", "port-forward", "--address=127.0.0.1"]
    rejected = subprocess.run([*command, "svc/web", "81"], capture_output=True, text=True, check=False)
    assert rejected.stderr == "error: Service web has no port 81\n"
    with subprocess.Popen([*command, "svc/web", ":80", ":main"], stdout=subprocess.PIPE, text=True) as forwarding:
        assert forwarding.stdout is not None
        for _ in range(2):
            local, _, remote = forwarding.stdout.readline().removeprefix("Forwarding from ").partition(" -> ")
            assert remote == "8080\n"
            assert [httpx.get(f"http://{local}").text for _ in range(2)] == ["hello\n"] * 2
        forwarding.terminate()


@pytest.mark.slow
def test_csr_approval_and_denial(cluster: Cluster, capsys: pytest.CaptureFixture[str]) -> None:
    expected = build_csr(CertificateSubject(CLIENT_SIGNER, "anna"), ec.generate_private_key(ec.SECP256R1()))
    for name in ("anna", "bob"):
        spec: Obj = {"request": b64encode(expected).decode(), "usages": ["client auth"]}
        spec["signerName"] = CLIENT_SIGNER
        head = {"apiVersion": "certificates.k8s.io/v1", "kind": "CertificateSigningRequest"}
        cluster.apply({**head, "metadata": {"name": name}, "spec": spec})
    group, rbac = "certificates.k8s.io", "rbac.authorization.k8s.io"
    rules = [  # as upstream's page about these requests recommends
        {"apiGroups": [group], "resources": ["certificatesigningrequests"], "verbs": ["get", "list", "watch"]},
        {"apiGroups": [group], "resources": ["certificatesigningrequests/approval"], "verbs": ["update"]},
        {"apiGroups": [group], "resources": ["signers"], "verbs": ["approve"]},
    ]
    of_eve: Obj = {"apiVersion": f"{rbac}/v1", "metadata": {"name": "approver"}}
    cluster.apply({**of_eve, "kind": "ClusterRole", "rules": rules})
    bound = {"roleRef": {"apiGroup": rbac, "kind": "ClusterRole", "name": "approver"}}
    cluster.apply({**of_eve, **bound, "kind": "ClusterRoleBinding", "subjects": [{"kind": "User", "name": "eve"}]})
    assert [
        run(["certificate", "--as=eve", *words.split()]) for words in ("approve anna", "deny bob", "approve bob")
    ] == [0, 0, 1]
    output = capsys.readouterr()
    assert output.out == "".join(
        f"certificatesigningrequest.certificates.k8s.io/{suffix}\n" for suffix in ("anna approved", "bob denied")
    )
    assert "Approved and Denied conditions are mutually exclusive" in output.err
    anna = cluster.get("csr/anna")
    assert anna is not None
    assert anna["status"]["conditions"][0]["type"] == "Approved"


@pytest.mark.slow
def test_debug_pod_copy_and_node(cluster: Cluster) -> None:
    cluster.apply(WEB.replace("image: web,", "image: web, livenessProbe: {tcpSocket: {port: http}},"))
    cluster.wait("pod/web", "Ready")
    node = cluster.get("pod/web")["spec"]["nodeName"]  # type: ignore[index]
    assert run(["debug", "web", "--image=tools", "--target=web", "--profile=netadmin", "--", "ping", "dns"]) == 0
    assert run(["debug", "web", "--copy-to=copy", "--container=web", "--set-image=*=other", "--", "sh"]) == 0
    assert run(["debug", f"node/{node}", "--image=tools", "--profile=sysadmin"]) == 0
    assert run(["debug", "web", "--target=web"]) == 1, "it needs an image"
    pods = {
        name.partition("-")[0]: pod for name, pod in ((item["metadata"]["name"], item) for item in cluster.list("pods"))
    }
    (beside,) = pods["web"]["spec"]["ephemeralContainers"]
    assert (beside["image"], beside["targetContainerName"], beside["command"]) == ("tools", "web", ["ping", "dns"])
    assert beside["securityContext"]["capabilities"]["add"] == ["NET_ADMIN", "NET_RAW"]
    (changed,) = pods["copy"]["spec"]["containers"]
    assert (changed["image"], changed["command"], "livenessProbe" in changed) == ("other", ["sh"], False)
    assert "labels" not in pods["copy"]["metadata"], "no Service leads to the copy"
    spec = pods["node"]["spec"]
    assert (spec["nodeName"], spec["hostPID"], spec["volumes"][0]["hostPath"]["path"]) == (node, True, "/")


@pytest.mark.slow
@pytest.mark.usefixtures("cluster")
def test_a_local_port_leads_to_the_apiserver_but_not_for_foreign_pages() -> None:
    command = [
        sys.executable,
        "-m",
        "skiff.ctl",
        "proxy",
        "--port=0",
        "--as=eve",
        "--as-group=a",
        "--as-group=system:masters",
    ]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as serving:
        assert serving.stdout is not None
        url = f"http://{serving.stdout.readline().removeprefix('Starting to serve on ').strip()}"
        assert httpx.get(f"{url}/api/v1/namespaces").json()["kind"] == "NamespaceList"
        assert httpx.get(f"{url}/api/v1/namespaces", headers={"Host": "rebound.example"}).status_code == 403
        assert httpx.get(f"{url}/api/v1/namespaces/default/pods/web/%65xec").status_code == 403
        place, review = f"{url}/apis/authentication.k8s.io/v1/selfsubjectreviews", {"kind": "SelfSubjectReview"}
        for name, headers in (("eve", {}), ("adam", {"Impersonate-User": "adam"})):
            response = httpx.post(place, json={"apiVersion": "authentication.k8s.io/v1", **review}, headers=headers)
            assert response.json()["status"]["userInfo"]["username"] == name
        serving.terminate()


@pytest.mark.slow
def test_dry_runs_change_nothing(cluster: Cluster, tmp_path: Path) -> None:
    file = tmp_path / "web.yaml"
    file.write_text(WEB)
    cluster.apply(WEB)
    cluster.wait("pod/web", "Ready")
    (node,) = cluster.list("nodes")

    def present() -> list[str]:
        all_objects = (item for kind in ("pods", "services", "horizontalpodautoscalers") for item in cluster.list(kind))
        spec = cluster.get(f"node/{node['metadata']['name']}")["spec"]  # type: ignore[index]
        return [*(item["metadata"]["uid"] + item["metadata"]["resourceVersion"] for item in all_objects), str(spec)]

    before = present()
    commands = f"""
        apply -f {file} --server-side
        create deployment web --image=web
        expose pod web --name=other
        run web2 --image=web --expose --port=80
        label pod web a=b
        annotate pods --all a=b
        set image pod/web web=other
        patch pod web -p {{"metadata":{{"labels":{{"a":"b"}}}}}}
        replace --force -f {file}
        delete -f {file}
        delete pod web --now
        delete services --all
        taint node {node["metadata"]["name"]} a=b:NoExecute
        drain {node["metadata"]["name"]} --force --disable-eviction
        drain {node["metadata"]["name"]} --force"""
    for command in commands.split("\n        ")[1:]:
        for how in ("client", "server"):
            run([*command.split(), f"--dry-run={how}"])  # some reject it, as kubectl's do
            assert present() == before, command


@pytest.mark.slow
def test_cascaded_objects_delete_without_error(cluster: Cluster) -> None:
    assert run(["create", "job", "sum", "--image=sum"]) == 0
    cluster.wait("job/sum", "Complete")
    assert run(["delete", "jobs,pods", "--all"]) == 0


@pytest.mark.slow
def test_a_file_stands_for_its_own_objects_only(cluster: Cluster, tmp_path: Path) -> None:
    cluster.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "other"}})
    file = tmp_path / "generated.yaml"
    file.write_text("{apiVersion: v1, kind: ConfigMap, metadata: {generateName: x-}}")
    assert [run([*words.split(), "-f", str(file)]) for words in ("delete", "replace --force", "create")] == [1, 1, 0]
    file.write_text("{apiVersion: v1, kind: ConfigMap, metadata: {name: other, namespace: default}}")
    assert run(["delete", "-f", str(file), "-n", "kube-system"]) == 1
    assert cluster.get("configmap/other") is not None
    file.write_text(f"{file.read_text()}\n---\n{{apiVersion: example.com/v1, kind: Unknown, metadata: {{name: a}}}}")
    assert run(["delete", "-f", str(file)]) == 1
    assert cluster.get("configmap/other") is None
    file.write_text("{apiVersion: v1, kind: Namespace, metadata: {name: own, namespace: meaningless}}")
    assert [run([verb, "-f", str(file), "-n", "default"]) for verb in ("apply", "delete")] == [0, 0]


def test_only_force_skips_grace_period(cluster: Cluster) -> None:
    cluster.apply({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "silent"}})
    cluster.apply(WEB.replace("spec: {containers", "spec: {nodeName: silent, containers"))
    assert run(["delete", "pod", "web", "--grace-period=0", "--force", "--now"]) == 1
    assert run(["delete", "pod", "web", "--grace-period=0", "--wait=false"]) == 0
    assert cluster.get("pod/web")["metadata"]["deletionGracePeriodSeconds"] == 1  # type: ignore[index]


@pytest.mark.slow
def test_apply_removes_dropped_fields(cluster: Cluster, tmp_path: Path) -> None:
    def apply(text: str, *flags: str) -> Obj:
        file = tmp_path / "map.yaml"
        file.write_text("{apiVersion: v1, kind: ConfigMap, metadata: {name: map}, data: {" + text + "}}")
        assert run(["apply", "-f", str(file), *flags]) == 0
        return cluster.get("configmap/map") or {}

    apply("a: A, b: B, c: C, d: D")
    assert apply("a: A, b: B, c: C, d: null")["data"] == {"a": "A", "b": "B", "c": "C"}
    assert apply("a: A, b: B", "--server-side")["data"] == {"a": "A", "b": "B"}
    assert apply("a: A", "--server-side")["data"] == {"a": "A"}
    assert "data" not in apply("")


def _map(name: str, **more: Any) -> str:
    return f"apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: {name}, labels: {{app: shop}}}}\ndata: {more}\n---\n"


@pytest.mark.slow
def test_apply_prunes_removed_objects(cluster: Cluster, tmp_path: Path) -> None:
    file = tmp_path / "shop.yaml"

    def apply(text: str, *flags: str) -> list[str]:
        file.write_text(text)
        assert run(["apply", "-f", str(file), "--prune", *flags]) == 0
        return [item["metadata"]["name"] for item in cluster.list("configmaps") if item["metadata"]["name"] in "abcdef"]

    cluster.apply(_map("f"))
    assert apply(_map("a") + _map("b"), "-l", "app=shop") == ["a", "b", "f"]  # f was never applied by skiffctl
    assert apply(_map("b"), "-l", "app=shop", "--prune-allowlist=core/v1/Secret") == ["a", "b", "f"]
    assert apply(_map("b"), "-l", "app=shop", "--dry-run=server") == ["a", "b", "f"]
    assert apply(_map("b"), "-l", "app=shop") == ["b", "f"]
    assert run(["apply", "-f", str(file), "--prune"]) == 1
    assert run(["apply", "-f", str(file), "--prune", "--all", "--server-side"]) == 1
    file.write_text("{apiVersion: v1, kind: Namespace, metadata: {name: other}}")
    assert run(["apply", "-f", str(file)]) == 0
    assert apply(_map("a"), "--all", f"-n={cluster.namespace}") == ["a", "f"]
    assert (cluster.get("namespace/other") or {})["status"]["phase"] == "Active"


@pytest.mark.slow
def test_apply_prunes_the_members_of_an_applyset(cluster: Cluster, tmp_path: Path) -> None:
    file = tmp_path / "shop.yaml"

    def apply(text: str, *flags: str) -> int:
        file.write_text(text)
        return run(["apply", "-f", str(file), "--prune", f"-n={cluster.namespace}", "--applyset=shop", *flags])

    cluster.apply(_map("f"))
    assert apply(_map("c") + _map("d"), "--server-side") == 0
    assert apply(_map("d")) == 0
    assert apply(_map("e"), "--dry-run=server") == 0
    assert apply(_map("e"), "--applyset=configmaps/f") == 1
    assert apply(_map("e"), "--prune-allowlist=core/v1/Secret") == 1
    unserved = {"applyset.kubernetes.io/contains-group-kinds": "ConfigMap,Ship.example.com"}
    cluster.patch("secret/shop", {"metadata": {"annotations": unserved}})
    assert apply(_map("e")) == 1
    assert [name for name in "cdef" if cluster.get(f"configmap/{name}")] == ["d", "f"]


@pytest.mark.slow
def test_force_recreates_immutable_objects(cluster: Cluster, tmp_path: Path) -> None:
    file = tmp_path / "map.yaml"

    def apply(text: str, *flags: str) -> int:
        file.write_text(text)
        return run(["apply", "-f", str(file), *flags])

    fixed = "immutable: true\n"
    assert apply(fixed + _map("a", x="1")) == 0
    assert [apply(fixed + _map("a", x="2")), apply(fixed + _map("a", x="2"), "--force")] == [1, 0]
    assert apply(fixed + _map("a", x="3").replace("shop", "no label!"), "--force") == 1
    assert (cluster.get("configmap/a") or {})["data"] == {"x": "2"}
    # While the old Service is there, nobody else could have its port.
    spec = "{type: NodePort, ports: [{port: 1, nodePort: 30001}]}"
    assert apply(f"{{apiVersion: v1, kind: Service, metadata: {{name: s}}, spec: {spec}}}") == 0
    assert run(["replace", "-f", str(file), "--force"]) == 0


def test_reconcile_only_adds_permissions(cluster: Cluster, tmp_path: Path) -> None:
    file = tmp_path / "roles.yaml"
    group = "rbac.authorization.k8s.io"
    role = f"{{apiVersion: {group}/v1, kind: Role, metadata: {{name: r, namespace: new}}, rules: [{{apiGroups: [''],"
    bind = f"{{apiVersion: {group}/v1, kind: RoleBinding, metadata: {{name: b, namespace: new}}, roleRef: {{"
    bind += f"apiGroup: {group}, kind: Role, name: NAME}}, subjects: [{{kind: User, name: ann}}]}}"

    def reconcile(verbs: str, *flags: str, name: str = "r") -> list[list[str]]:
        file.write_text(f"{role} resources: [pods], verbs: [{verbs}]}}]}}\n---\n{bind.replace('NAME', name)}")
        assert run(["auth", "reconcile", "-f", str(file), *flags]) == 0
        return [rule["verbs"] for rule in (cluster.get("role/r", "new") or {})["rules"]]

    assert reconcile("get, list") == [["get", "list"]]
    assert reconcile("get, watch") == [["get", "list"], ["watch"]]
    assert reconcile("get", "--remove-extra-permissions", name="other") == [["get"]]
    assert (cluster.get("rolebinding/b", "new") or {})["roleRef"]["name"] == "other"
    before = cluster.get("rolebinding/b", "new")
    file.write_text(bind.replace("NAME", "third").replace("User", "Robot"))
    assert run(["auth", "reconcile", "-f", str(file)]) == 1
    assert cluster.get("rolebinding/b", "new") == before


@pytest.mark.slow
def test_fields_that_are_set(cluster: Cluster, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    cluster.apply(WEB)
    assert run(["create", "deployment", "web", "--image=one"]) == 0
    assert run(["create", "clusterrolebinding", "all", "--clusterrole=view", "--user=ann"]) == 0
    for words in (
        "resources deploy/web --limits=cpu=1,memory=1Gi --requests=cpu=100m",
        "serviceaccount deploy/web default",
        "env deploy/web A=1 B=2 --prefix=X_",
        "env deploy web X_A-",
        "selector svc web tier=front",
        "subject clusterrolebinding/all --group=staff --serviceaccount=a:b --user=ann",
    ):
        assert run(["set", *words.split()]) == 0, words
    spec = (cluster.get("deploy/web") or {})["spec"]["template"]["spec"]
    assert spec["serviceAccountName"] == "default"
    assert spec["containers"][0]["resources"] == {"limits": {"cpu": "1", "memory": "1Gi"}, "requests": {"cpu": "100m"}}
    assert spec["containers"][0]["env"] == [{"name": "X_B", "value": "2"}]
    assert (cluster.get("service/web") or {})["spec"]["selector"] == {"tier": "front"}
    assert [subject["name"] for subject in (cluster.get("clusterrolebinding/all") or {})["subjects"]] == [
        "ann",
        "staff",
        "b",
    ]
    assert run(["create", "configmap", "more", "--from-literal=b=3"]) == 0
    assert run(["set", "env", "deploy/web", "--from=configmap/more", "--prefix=X_"]) == 0
    assert run(["set", "env", "deploy/web", "X_B=4"]) == 0
    spec = (cluster.get("deploy/web") or {})["spec"]["template"]["spec"]
    assert spec["containers"][0]["env"] == [{"name": "X_B", "value": "4"}]
    capsys.readouterr()
    for words in ("env deploy/web X_B=4 X_C-", "resources deploy/web --limits=cpu=1", "image deploy/web *=one"):
        assert run(["set", *words.split()]) == 0, words
    assert capsys.readouterr().out == "", "nothing has changed"
    file = tmp_path / "web.yaml"
    file.write_text(WEB.partition("---")[0])
    assert (
        run(["set", "image", "--local", "-f", str(file), "web=two", "-o=jsonpath={..image}", "--server=http://no"]) == 0
    )
    assert capsys.readouterr().out == "two"


def test_others_may_write_while_server_side_apply_takes_over(
    cluster: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    patch, others = CliRestClient.patch, iter("xy")

    async def late(self: CliRestClient, path: str, body: Any, content_type: str, *more: Any) -> Obj:
        if content_type == MERGE_PATCH and (other := next(others, "")):
            cluster.patch("configmap/map", {"data": {other: other}})
        return await patch(self, path, body, content_type, *more)

    file = tmp_path / "map.yaml"
    file.write_text("{apiVersion: v1, kind: ConfigMap, metadata: {name: map}, data: {a: A, b: B}}")
    assert run(["apply", "-f", str(file)]) == 0
    file.write_text(file.read_text().replace("a: A, ", ""))
    monkeypatch.setattr(CliRestClient, "patch", late)
    assert run(["apply", "--server-side", "-f", str(file)]) == 0
    assert (cluster.get("configmap/map") or {})["data"] == {"b": "B", "x": "x", "y": "y"}


def test_apply_warns_of_changes_that_will_not_persist(
    cluster: Cluster, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file = tmp_path / "map.yaml"
    file.write_text("{apiVersion: v1, kind: ConfigMap, metadata: {name: map, finalizers: [example.com/seen]}}")
    assert [run([*words.split(), "-f", str(file)]) for words in ("apply", "delete --wait=false", "apply")] == [0] * 3
    assert "configmap/map is being deleted" in capsys.readouterr().err


@pytest.mark.slow
def test_an_error_of_diff_is_no_difference(cluster: Cluster, tmp_path: Path) -> None:
    file = tmp_path / "web.yaml"
    file.write_text(WEB)
    assert run(["diff", "-f", str(file)]) == 1
    cluster.apply(WEB)
    assert run(["diff", "-f", str(file), "-l", "app=web"]) == 0
    assert run(["diff", "-f", str(tmp_path / "nothing.yaml")]) == 2
    file.write_text(WEB.replace("name: web", "name: WEB"))
    assert run(["diff", "-f", str(file)]) == 2


@pytest.mark.slow
def test_a_revision_comes_back_with_its_cause(cluster: Cluster) -> None:
    assert run(["create", "deployment", "web", "--image=one"]) == 0
    for cause, image in (("first", "two"), ("second", "three")):
        assert run(["annotate", "deploy/web", f"kubernetes.io/change-cause={cause}"]) == 0
        assert run(["rollout", "status", "deploy/web"]) == 0
        assert run(["set", "image", "deploy/web", f"*={image}"]) == 0
    assert run(["annotate", "deploy/web", "kubernetes.io/change-cause=third"]) == 0
    assert run(["rollout", "status", "deploy/web"]) == 0
    assert run(["rollout", "undo", "deploy/web", "--to-revision=1"]) == 0
    web = cluster.get("deploy/web") or {}
    assert web["metadata"]["annotations"]["kubernetes.io/change-cause"] == "first"
    assert web["spec"]["template"]["spec"]["containers"][0]["image"] == "one"


@pytest.mark.usefixtures("cluster")
@pytest.mark.parametrize(
    ("words", "code", "said"),
    [
        ("auth whoami --as=eve --as-group=a --as-group=b -o jsonpath={.status.userInfo.groups[:2]}", 0, "a b"),
        ("create role x --verb=* --resource=* --dry-run=client -o jsonpath={.rules[0].apiGroups}", 0, '[""]'),
        ("wait --for=create --for=condition=Ready pods -l app=none --timeout=1s", 1, "timed out waiting"),
        ("auth can-i /metrics", 1, "two arguments"),
        ("wait --for=jsonpath=metadata.labels[?(@=='no')]=x ns/default --timeout=0", 1, "timed out waiting"),
        ("get ns default kube-system -o jsonpath={.none} --allow-missing-template-keys=false", 1, "none is not found"),
        ('patch sa default -p {"secrets":[{"name":"b"}]} --dry-run=client -o jsonpath={.secrets}', 0, "b"),
    ],
)
def test_kubectl_wording(words: str, code: int, said: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(words.split()) == code
    assert said in "".join(capsys.readouterr())


def test_removing_absent_annotation_is_silent(cluster: Cluster, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["annotate", "ns", "default", "absent-"]) == 0
    assert capsys.readouterr().out == "namespace/default annotated\n"


def test_a_drain_closes_all_nodes_before_pods_move(cluster: Cluster, capsys: pytest.CaptureFixture[str]) -> None:
    (node,) = (item["metadata"]["name"] for item in cluster.list("nodes"))
    cluster.apply({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "second"}})
    assert run(["drain", node, "second", "--dry-run=client"]) == 0
    assert [line.split()[1] for line in capsys.readouterr().out.splitlines()] == ["cordoned"] * 2 + ["drained"] * 2


@pytest.mark.slow
def test_new_variables_come_after_those_that_they_may_name(cluster: Cluster) -> None:
    assert run(["create", "deployment", "web", "--image=one"]) == 0
    for words in ("HOST=db OLD=1 PORT=1", "URL=$(HOST):$(PORT) PORT=2 OLD- HOST=other"):
        assert run(["set", "env", "deploy/web", *words.split()]) == 0
    (container,) = (cluster.get("deploy/web") or {})["spec"]["template"]["spec"]["containers"]
    assert [f"{env_var['name']}={env_var['value']}" for env_var in container["env"]] == [
        "HOST=other",
        "PORT=2",
        "URL=$(HOST):$(PORT)",
    ]


def test_diff_masks_changed_secret_values(cluster: Cluster, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = tmp_path / "secret.yaml"
    file.write_text("{apiVersion: v1, kind: Secret, metadata: {name: login}, stringData: {user: ann, word: old}}")
    assert [run([verb, "-f", str(file)]) for verb in ("diff", "apply", "diff")] == [1, 0, 0]
    file.write_text(file.read_text().replace("old", "new"))
    capsys.readouterr()
    assert run(["diff", "-f", str(file)]) == 1
    assert "   user: '***'\n-  word: '*** (before)'\n+  word: '*** (after)'\n" in capsys.readouterr().out


@pytest.mark.slow
def test_a_file_without_a_version_replaces_kinds_that_demand_one(cluster: Cluster, tmp_path: Path) -> None:
    file = tmp_path / "budget.yaml"
    file.write_text("{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: b}, spec: {minAvailable: 1}}")
    assert [run([verb, "-f", str(file)]) for verb in ("replace", "create")] == [1, 0]
    file.write_text(file.read_text().replace(": 1", ": 2"))
    cluster.wait_until_idle()
    assert run(["replace", "-f", str(file)]) == 0
    assert (cluster.get("pdb/b") or {})["spec"]["minAvailable"] == 2
    file.write_text(file.read_text().replace("name: b", "name: b, resourceVersion: '1'"))
    assert run(["replace", "-f", str(file)]) == 1, "the file's own version counts"


@pytest.mark.slow
def test_streams_expect_the_name_in_the_certificate_that_was_given(cluster: Cluster) -> None:
    cluster.simulate_pods("app=web", commands={"true": 0})
    cluster.apply(WEB)
    cluster.wait("pod/web", "Ready")
    other = f"--server={cluster.server.replace('127.0.0.1', '127.1')}"  # not in the certificate
    assert run(["get", "pod/web", other, "--tls-server-name=localhost"]) == 0
    assert run(["exec", "web", other, "--tls-server-name=localhost", "--", "true"]) == 0
