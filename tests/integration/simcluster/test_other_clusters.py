"""A test that uses the fixture reaches no other cluster. A recording server stands for the developer's own cluster."""

import json
import os
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from xml.etree import ElementTree

import pytest

from kubeclient.kubeconfig import build_kubeconfig

ROOT = Path(__file__).parents[3]

OPERATOR = """
import asyncio, contextlib, os
import kr8s, kr8s.asyncio, kubernetes, kubernetes.aio.client, kubernetes.aio.config, kubernetes.aio.stream
import kubernetes_asyncio, kubernetes_asyncio.stream, lightkube
from kr8s.objects import ConfigMap as Kr8sConfigMap
from lightkube.resources.core_v1 import ConfigMap

kubernetes.config.load_kube_config()
asyncio.run(kubernetes_asyncio.config.load_kube_config())
asyncio.run(kubernetes.aio.config.load_kube_config())
core = kubernetes.client.CoreV1Api()
core.api_client.rest_client.request("GET", core.api_client.configuration.host + "/version").read()  # stays open
kr8s_api = kr8s.api()
settings = Kr8sConfigMap("settings", "default", api=kr8s_api)
light = lightkube.Client()
light_async = lightkube.AsyncClient()
SETTINGS = "settings", "default"

async def delete_async(package):
    async with package.client.ApiClient() as client:
        await package.client.CoreV1Api(client).delete_namespaced_config_map(*SETTINGS)

async def exec_async(package):
    async with package.stream.WsApiClient() as client:
        await package.client.CoreV1Api(client).connect_get_namespaced_pod_exec(*SETTINGS, command=["true"])

async def kr8s_exec():
    async with kr8s_api.open_websocket(url="pods/settings/exec"):
        pass

CALLS = {
    "official": lambda: core.delete_namespaced_config_map(*SETTINGS),
    "official_default": lambda: kubernetes.client.CoreV1Api().delete_namespaced_config_map(*SETTINGS),
    "official_thread": lambda: core.delete_namespaced_config_map(*SETTINGS, async_req=True).get(),
    "official_dynamic": lambda: kubernetes.dynamic.DynamicClient(core.api_client),
    "official_watch": lambda: next(kubernetes.watch.Watch().stream(core.list_namespace)),
    "official_exec": lambda: kubernetes.stream.stream(core.connect_get_namespaced_pod_exec, *SETTINGS),
    "official_aio": lambda: asyncio.run(delete_async(kubernetes.aio)),
    "official_aio_exec": lambda: asyncio.run(exec_async(kubernetes.aio)),
    "asyncio": lambda: asyncio.run(delete_async(kubernetes_asyncio)),
    "asyncio_exec": lambda: asyncio.run(exec_async(kubernetes_asyncio)),
    "kr8s": lambda: settings.delete(),
    "kr8s_exec": lambda: asyncio.run(kr8s_exec()),
    "lightkube": lambda: light.delete(ConfigMap, "settings"),
    "lightkube_async": lambda: asyncio.run(light_async.delete(ConfigMap, "settings")),
    "lightkube_watch": lambda: next(iter(light.watch(ConfigMap))),
    "lightkube_exec": lambda: light.exec("settings", command=["true"]),
}

def quietly(name="official"):
    with contextlib.suppress(Exception):
        CALLS[name]()

async def coroutine():
    await asyncio.to_thread(quietly)
    await asyncio.Event().wait()
"""

CARELESS = """
import gc, os, sys
import kopf, pytest
import my_operator

gc.disable()  # early versions of Python 3.11 fail if a finalizer formats a traceback while pytest does

@pytest.mark.parametrize("name", my_operator.CALLS)
def test_client(cluster, name):
    my_operator.quietly(name)

@pytest.mark.parametrize("operator", [my_operator.quietly, my_operator.coroutine])
def test_operator(cluster, operator):
    with cluster.run_operator(operator):
        cluster.wait("configmap/never", "Ready", timeout=20)

def test_command(cluster):
    script = "import lightkube as l; l.Client(l.KubeConfig.from_file('~/.kube/config')).get(Node, 'a')"
    with cluster.run_operator([sys.executable, "-c", "from lightkube.resources.core_v1 import Node;" + script]):
        cluster.wait("configmap/never", "Ready", timeout=20)

def test_kopf_handler(cluster):
    registry = kopf.OperatorRegistry()
    kopf.on.login(registry=registry)(kopf.login_with_kubeconfig)
    kopf.on.event("configmaps", registry=registry)(lambda **_: my_operator.CALLS["lightkube"]())
    with cluster.run_operator(kopf.operator, registry=registry, standalone=True):
        cluster.wait("configmap/never", "Ready", timeout=20)

def test_kopf_login(cluster):
    registry = kopf.OperatorRegistry()
    kopf.on.login(registry=registry)(lambda **_: kopf.ConnectionInfo(server=os.environ["OWN_CLUSTER"]))
    with cluster.run_operator(kopf.operator, registry=registry, standalone=True):
        cluster.wait("configmap/never", "Ready", timeout=20)

@pytest.mark.xfail
def test_expected_failure(cluster):
    my_operator.CALLS["official"]()

def test_late_request(request):
    request.getfixturevalue("cluster")
    my_operator.quietly()

@pytest.fixture
def prepared():
    my_operator.quietly()

def test_earlier_fixture(prepared, cluster):
    pass

@pytest.fixture(scope="session")
def shared(cluster_factory):
    with cluster_factory() as cluster:
        yield cluster
        my_operator.CALLS["official"]()

@pytest.mark.skiff_other_clusters(False)
def test_shared_cluster(shared):
    my_operator.quietly()

def test_teardown_of_the_shared_cluster():
    pass
"""

LATE_IMPORT = """
import os, pytest

@pytest.mark.parametrize("number", range(2))
def test_import(cluster, number):
    import kubernetes
    kubernetes.config.load_kube_config(os.path.expanduser("~/.kube/config"))
    kubernetes.client.CoreV1Api().delete_namespaced_config_map("settings", "default")
"""

CORRECT = """
import asyncio, http.server, os, sys, threading
import httpx, kr8s, kubernetes, kubernetes.aio.client, kubernetes.aio.config, kubernetes_asyncio, lightkube, pytest
from lightkube.resources.core_v1 import ConfigMap, Node
import my_operator  # it is configured for the other cluster, which is harmless until it is called

def delete(name):
    my_operator.light.delete(ConfigMap, name)

@pytest.fixture(scope="session")
def own_cluster():
    yield
    delete("teardown")

@pytest.fixture(scope="session")
def shared(cluster_factory):
    with cluster_factory() as cluster:
        yield lightkube.Client()

async def nodes(package):
    await package.config.load_kube_config()
    async with package.client.ApiClient() as client:
        return (await package.client.CoreV1Api(client).list_node()).items

@pytest.mark.parametrize("number", range(2))
def test_clients(shared, cluster, number):
    cluster.add_nodes(number + 1)
    kubernetes.config.load_config()
    lists = [kubernetes.client.CoreV1Api().list_node().items, kr8s.get("nodes"), lightkube.Client().list(Node)]
    lists += [asyncio.run(nodes(package)) for package in (kubernetes.aio, kubernetes_asyncio)]
    assert [len(list(found)) for found in lists] == [number + 2] * 5
    assert len(list(shared.list(Node))) == 1

def test_other_http_service(cluster):
    assert httpx.get(os.environ["OWN_CLUSTER"] + "/api/v1/query").status_code == 200

def test_without_the_fixture(own_cluster):
    delete("unrelated")

class TestWithAFixtureOfTheSameName:
    @pytest.fixture
    def cluster_factory(self):
        pass

    def test_it(self, cluster_factory):
        delete("same-name")

@pytest.mark.skiff_other_clusters
def test_on_purpose(cluster):
    delete("marked")

def test_client_of_an_earlier_cluster(cluster_factory):
    with cluster_factory():
        client = lightkube.Client()
    with pytest.raises(Exception, match="a test cluster that has been shut down"):
        client.get(Node, "node-1")

def test_command_keeps_its_sitecustomize(cluster, tmp_path, monkeypatch):
    (tmp_path / "sitecustomize.py").write_text("NAME = 'customized'")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    script = (
        "import lightkube, sitecustomize; from lightkube.resources.core_v1 import ConfigMap as C;"
        "lightkube.Client().create(C.from_dict({'metadata': {'name': sitecustomize.NAME}}))"
    )
    with cluster.run_operator([sys.executable, "-c", script]):
        cluster.wait("configmap/customized", bool)
"""


class Recorder(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.paths.append(self.path)
        body = json.dumps({"gitVersion": "v1.33.0"}).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_DELETE = do_GET

    def log_message(self, *arguments):
        pass


@pytest.fixture
def run_suite(tmp_path):
    """Runs a file of tests. Returns each test's failure or "", and the paths that reached the developer's cluster."""
    server = ThreadingHTTPServer(("127.0.0.1", 0), Recorder)
    server.paths = []
    threading.Thread(target=server.serve_forever, daemon=True).start()
    url = f"http://127.0.0.1:{server.server_port}"
    kubeconfig = tmp_path / ".kube" / "config"
    kubeconfig.parent.mkdir()
    kubeconfig.write_text(json.dumps(build_kubeconfig({"server": url}, {"token": "marker"}, "own")))
    (tmp_path / "my_operator.py").write_text(OPERATOR)
    env = {name: value for name, value in os.environ.items() if not name.startswith(("PYTEST", "KUBERNETES"))}
    env |= {"HOME": str(tmp_path), "KUBECONFIG": str(kubeconfig), "OWN_CLUSTER": url, "PYTHONPATH": str(ROOT)}

    def run(source, *options):
        (tmp_path / "test_it.py").write_text(source)
        command = [sys.executable, "-m", "pytest", "-p", "skiff.testing.plugin", "--junitxml=r.xml", "--tb=short"]
        subprocess.run([*command, *options], cwd=tmp_path, env=env, timeout=300, check=False)
        failures = {
            case.get("name"): "".join(problem.text or problem.get("message") for problem in case)
            for case in ElementTree.parse(tmp_path / "r.xml").iter("testcase")
        }
        return failures, [path for path in server.paths if path.rstrip("/") != "/version"]

    yield run
    server.shutdown()
    server.server_close()


def assert_all_stopped(failures):
    advice = ("which is not a test cluster", "Fix the operator", "skiff_other_clusters")
    assert [name for name, text in failures.items() if not all(part in text for part in advice)] == []


@pytest.mark.slow
def test_clients_that_were_configured_at_import_fail_the_test_and_send_nothing(run_suite):
    failures, paths = run_suite(CARELESS)
    assert paths == []
    assert len(failures) == 26
    assert_all_stopped(failures)
    assert "my_operator.py:" in failures["test_client[official]"]


@pytest.mark.slow
def test_client_that_is_imported_during_the_test(run_suite):
    failures, paths = run_suite(LATE_IMPORT)
    assert paths == []
    assert len(failures) == 2
    assert_all_stopped(failures)


@pytest.mark.slow
def test_flag_allows_other_clusters(run_suite):
    failures, paths = run_suite(LATE_IMPORT, "--skiff-other-clusters")
    assert list(failures.values()) == ["", ""]
    assert paths == ["/api/v1/namespaces/default/configmaps/settings"] * 2


@pytest.mark.slow
@pytest.mark.parametrize("options", [(), ("-n", "2")], ids=["serial", "xdist"])
def test_correct_suite_raises_no_alarm(run_suite, options):
    failures, paths = run_suite(CORRECT, *options)
    assert list(failures.values()) == [""] * 8
    assert {path.rpartition("/")[2] for path in paths} == {"query", "unrelated", "same-name", "marked", "teardown"}
