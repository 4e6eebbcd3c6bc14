"""The directory of `skiff envtest`, used as Go's envtest uses it."""

from __future__ import annotations

import socket
import ssl
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import httpx
import pytest

from apimachinery import protobuf
from component_base.pki import CertificateAuthority, CertificateUsage
from tests.integration.ports import free_port
from tests.integration.simcluster.go_envtest import Environment, is_healthy
from tests.integration.simcluster.test_service_accounts import RBAC
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow
CONFIG_MAPS = "/api/v1/namespaces/{}/configmaps"


@pytest.fixture(scope="module")
def programs() -> Path:
    """What `$(skiff envtest)` gives."""
    printed = subprocess.run([sys.executable, "-m", "skiff", "envtest"], check=True, stdout=subprocess.PIPE, text=True)
    return Path(printed.stdout.removesuffix("\n"))


@pytest.fixture
def started(programs: Path, tmp_path: Path) -> Iterator[Environment]:
    environment = Environment(programs, tmp_path)
    environment.start()
    yield environment
    environment.stop()


def create(
    client: httpx.Client, path: str, name: str, spec: dict[str, Any] | None = None, **more: Any
) -> dict[str, Any]:
    created = client.post(path, json={"metadata": {"name": name, **more}, "spec": spec})
    assert created.status_code == 201, created.text
    return dict(created.json())


def test_only_namespace_and_gc_controllers_run(started: Environment) -> None:
    client = started.client
    create(client, "/api/v1/namespaces", "try")
    owner = create(client, CONFIG_MAPS.format("try"), "owner")
    reference = {"apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": owner["metadata"]["uid"]}
    create(client, CONFIG_MAPS.format("try"), "owned", ownerReferences=[reference])
    client.delete(f"{CONFIG_MAPS.format('try')}/owner")
    eventually(lambda: not client.get(CONFIG_MAPS.format("try")).json()["items"])
    assert not client.get("/api/v1/namespaces/try/serviceaccounts").json()["items"]
    assert not client.get("/apis/storage.k8s.io/v1/storageclasses").json()["items"]
    client.delete("/api/v1/namespaces/try")
    eventually(lambda: client.get("/api/v1/namespaces/try").status_code == 404)
    service = client.get("/api/v1/namespaces/default/services/kubernetes").json()
    assert service["spec"]["clusterIP"] == "10.0.0.1", "from --service-cluster-ip-range"


def test_clients_in_go_get_http2(started: Environment) -> None:
    context, url = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), started.client.base_url
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.set_alpn_protocols(["h2", "http/1.1"])
    with context.wrap_socket(socket.create_connection((url.host, url.port or 0))) as connection:
        assert connection.selected_alpn_protocol() == "h2"


def test_datastore_survives_restarts(started: Environment) -> None:
    created = create(started.client, CONFIG_MAPS.format("default"), "kept")
    for restarted in ("apiserver", "both"):
        started.client.close()
        started.apiserver.stop()
        if restarted == "both":
            started.etcd.stop()
            started.start_etcd()
        started.start_apiserver()
        assert started.client.get(f"{CONFIG_MAPS.format('default')}/kept").json() == created, restarted
    later = create(started.client, CONFIG_MAPS.format("default"), "later")
    assert int(later["metadata"]["resourceVersion"]) > int(created["metadata"]["resourceVersion"])


def test_binaries_print_upstream_style_versions(programs: Path) -> None:
    for name, beginning in (("etcd", "etcd Version: 3."), ("kube-apiserver", "Kubernetes v1.")):
        assert subprocess.check_output([programs / name, "--version"], text=True).startswith(beginning)


def test_an_older_release_serves_its_beta_apis(tmp_path: Path) -> None:
    command = [sys.executable, "-m", "skiff", "envtest", "--kubernetes-version=1.34"]
    assets = Path(subprocess.check_output(command, text=True).strip())
    assert subprocess.check_output([assets / "kube-apiserver", "--version"], text=True).startswith("Kubernetes v1.34.")
    environment = Environment(assets, tmp_path)
    environment.start_etcd()
    environment.start_apiserver("--runtime-config=admissionregistration.k8s.io/v1beta1=true")
    try:
        bindings = "/apis/admissionregistration.k8s.io/{}/mutatingadmissionpolicybindings"
        create(environment.client, bindings.format("v1beta1"), "b", {"policyName": "p"})
        assert len(environment.client.get(bindings.format("v1beta1")).json()["items"]) == 1
        assert environment.client.get(bindings.format("v1")).status_code == 404
    finally:
        environment.stop()


def test_invalid_flag_is_reported_by_its_binary(started: Environment) -> None:
    started.client.close()
    started.apiserver.stop()
    with pytest.raises(AssertionError, match="--service-node-port-range: 'x' is not of the form 30000-32767"):
        started.start_apiserver("--service-node-port-range=x")
    started.start_apiserver()


def test_alpha_and_beta_kinds_and_fields_are_served_if_they_are_switched_on(started: Environment) -> None:
    started.client.close()
    started.apiserver.stop()
    config = (
        "--runtime-config=scheduling.k8s.io/v1alpha3=true,resource.k8s.io/v1beta2=true,resource.k8s.io/v1beta1=true"
    )
    started.start_apiserver(config, "--feature-gates=GenericWorkload=true")
    client, names = started.client, "/apis/{}/namespaces/default/{}"
    group, policy = names.format("scheduling.k8s.io/v1alpha3", "podgroups"), {"gang": {"minCount": 2}}
    create(client, group, "a", spec={"schedulingPolicy": policy})
    binary = client.get(f"{group}/a", headers={"accept": protobuf.MEDIA_TYPE}).content
    assert protobuf.decode(binary)["spec"] == {"schedulingPolicy": policy}
    devices = {"requests": [{"name": "r", "exactly": {"deviceClassName": "c"}}]}
    create(client, names.format("resource.k8s.io/v1beta2", "resourceclaims"), "a", spec={"devices": devices})
    stable = client.get(f"{names.format('resource.k8s.io/v1', 'resourceclaims')}/a").json()
    assert stable["spec"]["devices"]["requests"][0]["exactly"]["count"] == 1, "the rules of the stable version hold"
    beta = client.get(f"{names.format('resource.k8s.io/v1beta1', 'resourceclaims')}/a").json()
    assert beta["spec"]["devices"]["requests"][0]["count"] == 1, "where this version has it"
    result = {"request": "r", "driver": "a.b", "pool": "p", "device": "d"}
    beta["status"] = {"allocation": {"devices": {"results": [result]}}}
    client.put(names.format("resource.k8s.io/v1beta1", "resourceclaims/a/status"), json=beta).raise_for_status()
    written = client.get(names.format("resource.k8s.io/v1", "resourceclaims/a")).json()
    assert (written["spec"], written["status"]) == (stable["spec"], beta["status"])
    registration = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolic{}"
    rule = {"apiGroups": ["*"], "apiVersions": ["*"], "operations": ["CREATE"], "resources": ["resourceclaims"]}
    output = {"expression": "false", "messageExpression": "'asked as ' + request.resource.version"}
    spec = {"matchConstraints": {"resourceRules": [rule]}, "validations": [output]}
    create(client, registration.format("ies"), "p", spec=spec)
    create(client, registration.format("ybindings"), "p", spec={"policyName": "p", "validationActions": ["Deny"]})
    body = {"metadata": {"name": "b"}, "spec": {"devices": devices}}
    path = names.format("resource.k8s.io/v1beta2", "resourceclaims")
    eventually(lambda: "asked as v1beta2" in client.post(f"{path}?dryRun=All", json=body).text)
    spec = {"containers": [{"name": "c", "image": "i"}], "schedulingGroup": {"podGroupName": "a"}}
    created = create(client, "/api/v1/namespaces/default/pods", "a", spec=spec)
    assert created["spec"]["schedulingGroup"] == {"podGroupName": "a"}


#: What a test process does after it has printed the processes that it has started, and how it ends.
ENDS = {
    "killed": ("one.start()", "input()"),
    "an error before it has stopped the programs": ("one.start()", "raise SystemExit(1)"),
    "killed before the first program has begun its work": (
        "one.etcd = subprocess.Popen([one.programs / 'etcd', f'--data-dir={one.directory}']);one.apiserver = one.etcd",
        "os.kill(os.getpid(), 9)",
    ),
}


@pytest.mark.parametrize("end", ENDS)
def test_all_processes_exit_with_test_process(end: str, programs: Path, tmp_path: Path) -> None:
    begin, last = ENDS[end]
    text = (
        "import os, pathlib, subprocess, sys; from tests.integration.simcluster.go_envtest import Environment\n"
        f"one = Environment(*map(pathlib.Path, sys.argv[1:])); {begin}\n"
        f"print(one.etcd_url[17:], one.etcd.pid, one.apiserver.pid, flush=True); {last}\n"
    )
    with subprocess.Popen(
        [sys.executable, "-c", text, programs, tmp_path],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        start_new_session=True,  # as each terminal and each job of a CI has one
    ) as tests:
        assert tests.stdout is not None
        port, *pids = map(int, tests.stdout.readline().split())
        if end == "killed":
            tests.kill()
    assert len(pids) == 2
    eventually(lambda: not any(is_running(pid) for pid in pids))
    eventually(lambda: socket.socket().connect_ex(("127.0.0.1", port)))  # another process has forked the cluster


def test_several_run_side_by_side(programs: Path, tmp_path: Path) -> None:
    """As `go test ./...` starts one for each package."""
    environments = [Environment(programs, tmp_path / name) for name in "abc"]
    for env in environments:
        env.directory.mkdir()
    with ThreadPoolExecutor() as threads:
        list(threads.map(Environment.start, environments))
    for env in environments:
        create(env.client, CONFIG_MAPS.format("default"), env.directory.name)
    for env in environments:
        items = env.client.get(CONFIG_MAPS.format("default")).json()["items"]
        assert env.directory.name in (names := {item["metadata"]["name"] for item in items})
        assert len(names & set("abc")) == 1
        env.stop()


def test_javas_kube_api_test_starts_both_at_once(programs: Path, tmp_path: Path) -> None:
    """Its flags, in its form. The source is junit/kube-api-test of fabric8's kubernetes-client (7)."""
    port, store, peers = free_port(), free_port(), free_port()
    ca, key = CertificateAuthority.create("kubernetes"), tmp_path / "apiserver.key"
    ca.issue("localhost", dns=["localhost"], usages=CertificateUsage.SERVER).write(tmp_path / "apiserver.crt", key)
    ca.key_pair().write(tmp_path / "client.crt", tmp_path / "client.key")
    apiserver = f"""--cert-dir {tmp_path} --secure-port {port} --etcd-servers http://0.0.0.0:{store}
        --authorization-mode RBAC --service-account-issuer https://localhost
        --service-account-signing-key-file {key} --service-account-signing-key-file {key}
        --service-account-key-file {key} --service-account-issuer {tmp_path}/apiserver.crt
        --disable-admission-plugins ServiceAccount --client-ca-file {tmp_path}/client.crt
        --service-cluster-ip-range 10.0.0.0/24 --allow-privileged"""
    etcd = f"""-data-dir {tmp_path}/data -wal-dir {tmp_path}/wal --listen-client-urls http://0.0.0.0:{store}
        --advertise-client-urls http://0.0.0.0:{store} --initial-cluster default=http://localhost:{peers}
        --initial-advertise-peer-urls http://localhost:{peers} --listen-peer-urls http://localhost:{peers}"""
    begun = [
        subprocess.Popen([programs / name, *flags.split()])
        for name, flags in (("kube-apiserver", apiserver), ("etcd", etcd))
    ]
    eventually(lambda: is_healthy(f"https://127.0.0.1:{port}/readyz"))
    for env in begun:
        env.kill()
        env.wait()
    eventually(lambda: socket.socket().connect_ex(("127.0.0.1", port)))


def is_running(pid: int) -> bool:
    """False for a process that has ended, but whose parent has not looked."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except (FileNotFoundError, ProcessLookupError):
        return False


def test_controllers_and_nodes_can_be_chosen(programs: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SKIFF_ENVTEST", "controllers=all,nodes=2")
    environment = Environment(programs, tmp_path)
    environment.start()
    client = environment.client
    template = {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}}
    spec = {"selector": {"matchLabels": {"a": "b"}}, "template": template, "replicas": 2}
    created = client.post(
        "/apis/apps/v1/namespaces/default/deployments", json={"metadata": {"name": "d"}, "spec": spec}
    )
    assert created.status_code == 201, created.text
    path = "/apis/apps/v1/namespaces/default/deployments/d"
    eventually(lambda: client.get(path).json().get("status", {}).get("readyReplicas") == 2)
    assert len(client.get("/api/v1/nodes").json()["items"]) == 2
    environment.stop()


def test_test_node_survives_restart_alongside_simulated_nodes(
    programs: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def uids() -> dict[str, str]:
        listed = environment.client.get("/api/v1/nodes").json()["items"]
        return {node["metadata"]["name"]: node["metadata"]["uid"] for node in listed}

    monkeypatch.setenv("SKIFF_ENVTEST", "nodes=1")
    environment = Environment(programs, tmp_path)
    environment.start()
    try:
        earlier = eventually(lambda: uids().get("node-1"))
        create(environment.client, "/api/v1/nodes", "mine")
        environment.client.close()
        environment.apiserver.stop()
        environment.start_apiserver()
        eventually(lambda: uids().get("node-1", earlier) != earlier)
        assert "mine" in uids()
    finally:
        environment.stop()


def test_pod_simulation_survives_apiserver_restart(
    programs: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    pods = "/api/v1/namespaces/default/pods"

    def status(name: str, phase: str) -> Any:
        eventually(lambda: environment.client.get(f"{pods}/{name}").json()["status"]["phase"] == phase)
        return environment.client.get(f"{pods}/{name}").json()["status"]

    def run(name: str) -> Any:
        spec = {"nodeName": "node-1", "containers": [{"name": "c", "image": "i"}]}
        environment.client.post(pods, json={"metadata": {"name": name}, "spec": spec}).raise_for_status()
        return status(name, "Running")

    monkeypatch.setenv("SKIFF_ENVTEST", "nodes=1")
    environment = Environment(programs, tmp_path)
    environment.start()
    try:
        before = run("old")
        environment.client.close()
        environment.apiserver.stop()
        environment.start_apiserver()
        address = run("new")["podIP"]
        state = {"metadata": {"annotations": {"testing.skiff.dev/state": "Completed"}}}
        environment.client.patch(f"{pods}/old", json=state, headers={"content-type": "application/merge-patch+json"})
        after = status("old", "Succeeded")
        assert (after["podIP"], after["startTime"]) == (before["podIP"], before["startTime"])
        assert address != before["podIP"]
    finally:
        environment.stop()


def test_rbac_report_of_a_suite(tmp_path: Path) -> None:
    (tmp_path / "rbac.yaml").write_text(RBAC)
    (tmp_path / "kustomization.yaml").write_text("resources: [rbac.yaml]")
    suite = """
import os, pathlib, sys
from tests.integration.simcluster.go_envtest import Environment
environment = Environment(pathlib.Path(os.environ["KUBEBUILDER_ASSETS"]), pathlib.Path(sys.argv[1]))
environment.start()
environment.client.headers["Impersonate-User"] = "system:serviceaccount:default:robot"
for resource in ("pods", "secrets"):
    environment.client.get(f"/api/v1/namespaces/default/{resource}").raise_for_status()
"""
    envtest = [sys.executable, "-m", "skiff", "envtest", f"--rbac={tmp_path}", "--rbac-report=-", "--"]
    result = subprocess.run([*envtest, sys.executable, "-c", suite, str(tmp_path)], capture_output=True, text=True)
    assert result.returncode == 1
    assert 'resources: ["secrets"], verbs: ["list"]' in result.stderr, result.stderr
    assert 'rules:\n- {apiGroups: [""], resources: ["pods"], verbs: ["list"]}\n#' in result.stdout
    assert 'resources: ["services"], verbs: ["delete", "list"]' in result.stdout.partition("never used")[2]
