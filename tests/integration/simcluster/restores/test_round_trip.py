"""Backs up applications, deletes them, and restores them on the same and on a new cluster; then copies them.

`make test SUITE=charts` adds the sample charts. `make test SUITE=public-charts CHARTS=DIRECTORY` adds the Compose
sample, and the charts that are unpacked in DIRECTORY with their dependencies:
cloudnative-pg, jenkins, prometheus, traefik and vault.
"""

import json
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from apimachinery import Obj
from skiff.testing import ClusterFactory
from tests.support.simulated_backups import Site, claim, contents, definition, obj, workload

SAMPLES = Path(__file__).parents[4] / "deploy/samples"
#: With the value that an upgrade changes.
CHARTS = {SAMPLES / "web-chart": "image", SAMPLES / "website-operator/chart": "image"}
if public := os.environ.get("SKIFF_TEST_CHARTS"):
    CHARTS |= {
        Path(public, "cloudnative-pg"): "image.tag",
        Path(public, "jenkins"): "controller.image.tag",
        Path(public, "prometheus"): "server.image.tag",
        Path(public, "traefik"): "image.repository",
        Path(public, "vault"): "injector.image.tag",
    }
NEEDS_HELM = pytest.mark.skipif(shutil.which("helm") is None, reason="this host has no helm")


def helm(site: Site, *arguments: object, namespace: str = "shop") -> str:
    command = ["helm", f"--kubeconfig={site.cluster.kubeconfig}", "-n", namespace, *map(str, arguments)]
    return subprocess.check_output(command, text=True)


def history(site: Site) -> list[str]:
    return [revision["status"] for revision in json.loads(helm(site, "history", "app", "-o", "json"))]


def has_newer_pod(site: Site) -> bool:
    site.cluster.wait_until_idle()
    return any("newer" in each["image"] for pod in site.cluster.list("pods") for each in pod["spec"]["containers"])


def state(site: Site) -> tuple[Obj, list[str]]:
    return contents(site.objects()), site.running()


def shared(site: Site) -> Obj:
    """Returns the cluster-scoped objects, except those that the cluster generates."""
    kinds = "PersistentVolume/", "Node/", "CSINode/", "IPAddress/"
    return {name: body for name, body in contents(site.objects("")).items() if not name.startswith(kinds)}


def round_trip(
    site: Site, factory: ClusterFactory, uninstall: Callable[[], object], upgrade: Callable[[], object]
) -> None:
    site.cluster.simulate_pods("!job-name", state="Running")  # also without the images that are built locally
    site.cluster.advance_clock(seconds=30)
    site.back_up()
    before, cluster_scoped = state(site), shared(site)
    assert before[1]
    site.delete_namespace()
    assert "warning" not in site.restore()
    assert state(site) == before
    assert not re.search("warning|created", site.restore("--keep-volumes"))

    original = site.objects()
    output = site.restore("--as=copy")
    assert site.running("copy") == before[1] or " is stopped: it " in output
    uninstall()
    site.delete_namespace("copy")
    assert (site.objects(), shared(site)) == (original, cluster_scoped)

    with factory() as new:
        site.move_to(new)
        new.simulate_pods("!job-name", state="Running")
        if any(name.startswith("ClusterRole") for name in cluster_scoped.keys() - shared(site).keys()):
            site.restore(re.findall("`(--keep-volumes .*?)`", site.restore(code=3))[0])
        else:
            site.restore()
        assert state(site) == before
        restored = shared(site)
        # Nothing connects a release with an unused CRD from its directory crds/.
        assert restored == {
            n: body for n, body in cluster_scoped.items() if n in restored or ".hub.traefik.io" not in n
        }
        upgrade()


@pytest.mark.slow
def test_the_sample_manifests(site: Site, cluster_factory: ClusterFactory) -> None:
    rules = definition("v1")
    rules["metadata"]["name"] = "prometheusrules.monitoring.coreos.com"
    rules["spec"] |= {
        "group": "monitoring.coreos.com",
        "names": {"kind": "PrometheusRule", "plural": "prometheusrules"},
    }
    files = [SAMPLES / name for name in ("hello.yaml", "tilt/web.yaml", "prometheus-rules.yaml")]
    site.cluster.apply(rules, *files)
    delete = ["kubectl", "delete", "--ignore-not-found", "-n", "copy", *(f"--filename={file}" for file in files)]
    round_trip(site, cluster_factory, lambda: subprocess.check_call(delete), lambda: None)


@pytest.mark.skipif(not public, reason="this host has no Docker Compose 2 outside of the suite public-charts")
def test_the_compose_sample(site: Site, cluster_factory: ClusterFactory) -> None:
    command = [
        sys.executable,
        "-m",
        "skiff",
        "compose",
        "-f",
        f"{SAMPLES}/compose/compose.yaml",
        "-p",
        "shop",
        "convert",
    ]
    site.cluster.apply(subprocess.check_output(command, text=True))
    round_trip(site, cluster_factory, lambda: None, lambda: None)


@NEEDS_HELM
@pytest.mark.timeout(600)
@pytest.mark.parametrize("chart", CHARTS, ids=lambda path: path.name)
def test_a_chart(site: Site, cluster_factory: ClusterFactory, chart: Path) -> None:
    def upgrade() -> None:
        """Also rolls that back, and repeats it."""
        site.back_up()
        before = state(site)
        helm(site, "upgrade", "app", chart, f"--set={CHARTS[chart]}=newer")
        site.cluster.advance_clock(seconds=30)
        assert has_newer_pod(site)
        site.roll_back(backup=1)
        assert (state(site), has_newer_pod(site), history(site)) == (before, False, ["deployed"])
        helm(site, "upgrade", "app", chart, f"--set={CHARTS[chart]}=newer")
        assert (has_newer_pod(site), history(site)) == (True, ["superseded", "deployed"])

    helm(site, "install", "app", chart)
    round_trip(
        site, cluster_factory, lambda: helm(site, "uninstall", "app", "--ignore-not-found", namespace="copy"), upgrade
    )


@NEEDS_HELM
def test_helm_continues_after_a_rollback_and_its_undo(site: Site, tmp_path: Path) -> None:
    def install(version: int, *others: Obj) -> None:
        manifests = claim(), workload("Deployment", f"web:{version}"), obj("ConfigMap", f"only-{version}"), *others
        (chart / "templates/all.yaml").write_text("\n---\n".join(map(json.dumps, manifests)))
        helm(site, "upgrade", "--install", "--history-max=2", "app", chart)

    chart, worker = tmp_path / "chart", workload("Deployment", "worker:2", "", replicas=1)
    (chart / "templates").mkdir(parents=True)
    (chart / "Chart.yaml").write_text("{apiVersion: v2, name: web, version: 1.0.0}")
    install(1)
    site.back_up()
    install(2, worker)
    install(3, worker)
    output = site.roll_back()
    assert (site.started(), history(site)) == ({"web:1"}, ["deployed"])
    site.undo(output)
    assert (site.started(), history(site)) == ({"web:3", "worker:2"}, ["superseded", "deployed"])
    site.roll_back()
    install(4, worker)
    assert site.running() == ["web:4", "worker:2"]
    helm(site, "rollback", "app")
    assert site.running() == ["web:1"]
