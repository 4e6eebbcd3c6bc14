"""The pytest plugin: the fixture `cluster`, and a report of the cluster when a test fails."""

import sys
from collections.abc import Generator, Iterator
from pathlib import Path

import pytest

from skiff.testing import versions
from skiff.testing.cluster import Cluster, ClusterError
from skiff.testing.fork_server import START_SECONDS, ForkServer
from skiff.testing.releases import resolve_version
from skiff.testing.versions import kubernetes_version as kubernetes_version

_HOST = pytest.StashKey[dict[str, ForkServer]]()
_CLUSTER = pytest.StashKey[Cluster]()
#: Where pytest's cache says whether the previous run has used clusters.
_NEEDED = "skiff/clusters"
#: Python clients that read KUBECONFIG only once, when they are imported.
_CLIENTS = ("kubernetes.config.kube_config", "kubernetes_asyncio.config.kube_config")


def pytest_addoption(parser: pytest.Parser) -> None:
    versions.add_options(parser)


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    versions.parametrize(metafunc)


def pytest_configure(config: pytest.Config) -> None:
    """Starts the first cluster while pytest imports the tests, if the previous run has needed one."""
    versions.configure(config)
    only_collects = config.option.collectonly or getattr(config.option, "dist", "no") != "no"  # the latter in xdist
    cache = getattr(config, "cache", None)
    if cache is not None and cache.get(_NEEDED, False) and not only_collects:
        _host(config)


def pytest_sessionfinish(session: pytest.Session) -> None:
    cache = getattr(session.config, "cache", None)
    if cache is not None and session.testscollected:
        cache.set(_NEEDED, any(_wants_cluster(item) for item in session.items))


def pytest_itemcollected(item: pytest.Item) -> None:
    """Starts the first cluster while pytest still collects tests."""
    if _wants_cluster(item) and not item.config.option.collectonly:
        _host(item.config)


def _wants_cluster(item: pytest.Item) -> bool:
    fixtures = getattr(item, "_fixtureinfo", None)
    defined = fixtures.name2fixturedefs.get("cluster") if fixtures is not None else None
    return defined is not None and len(defined) > 0 and defined[-1].func.__module__ == __name__


def pytest_unconfigure(config: pytest.Config) -> None:
    for host in config.stash.get(_HOST, {}).values():
        host.close()


def _host(config: pytest.Config, version: str = "") -> ForkServer:
    """Returns the fork server of a Kubernetes version, by default of the first selected one."""
    version = resolve_version(version or next(iter(versions.selected_versions(config)), ""))
    servers = config.stash.setdefault(_HOST, {})
    if version not in servers:
        worker: dict[str, str] = getattr(config, "workerinput", {})  # of pytest-xdist
        servers[version] = ForkServer(worker.get("testrunuid", ""), version, versions.feature_gates(config))
    return servers[version]


@pytest.fixture
def cluster(
    request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, kubernetes_version: str
) -> Iterator[Cluster]:
    """An empty cluster with one node. KUBECONFIG points to it while the test runs."""
    host = _host(request.config, kubernetes_version)
    try:
        made = Cluster(host.connect(), tmp_path)
    except TimeoutError:
        pytest.fail(f"no cluster: it is not ready after {START_SECONDS:g} s\n{host.output()}", pytrace=False)
    except (ClusterError, OSError) as error:
        pytest.fail(f"no cluster: {str(error) or type(error).__name__}\n{host.output()}", pytrace=False)
    monkeypatch.setenv("KUBECONFIG", str(made.kubeconfig))
    for name in _CLIENTS:
        if name in sys.modules:
            monkeypatch.setattr(sys.modules[name], "KUBE_CONFIG_DEFAULT_LOCATION", str(made.kubeconfig))
    if "kr8s._api" in sys.modules:  # Its cache would return clients of earlier clusters.
        monkeypatch.setattr(sys.modules["kr8s._api"].Api, "_instances", {})
    request.node.stash[_CLUSTER] = made
    yield made
    made.close()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if call.when == "call" and report.failed and (made := item.stash.get(_CLUSTER, None)) is not None:
        try:
            report.sections.append(("the cluster", made.diagnostics()))
        except (ClusterError, OSError):
            report.sections.append(("the cluster has ended", _host(item.config, made.kubernetes_version).output()))
    return report
