"""Commands of skiffctl that wait, while the cluster changes under them."""

import re
import subprocess
import sys
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import click
import httpx
import pytest

from apimachinery import Obj
from kubeclient.rest import WatchEvent
from skiff.ctl.__main__ import run
from skiff.ctl.client import CliRestClient
from skiff.testing import Cluster

pytestmark = pytest.mark.slow
MAP = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "map"}}
SHIPS = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: ships.example.com}
spec:
  group: example.com
  names: {plural: ships, kind: Ship}
  scope: Namespaced
  versions:
  - name: v1
    served: true
    storage: true
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
    subresources: {scale: {specReplicasPath: .spec.crew, statusReplicasPath: .status.crew}}
"""
SHIP = """
apiVersion: example.com/v1
kind: Ship
metadata: {name: ark}
spec: {crew: 1}
status: {crew: 2}
"""


@pytest.mark.parametrize("code", [0, 503])
def test_waiting_outlasts_a_restart_of_the_apiserver(
    code: int, cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def broken(*_: Any) -> AsyncIterator[WatchEvent]:
        yield WatchEvent("BOOKMARK", b"{}")
        cluster.patch("configmap/map", {"data": {"a": "b"}})
        cluster.inject_fault("list", "configmaps", code=code, times=3)
        raise httpx.ReadError("lost")

    cluster.apply(MAP)
    monkeypatch.setattr(CliRestClient, "watch", broken)
    assert run(["wait", "configmap/map", "--for=jsonpath={.data.a}=b"]) == 0


def test_an_object_whose_kind_was_deleted_with_it_is_gone(
    cluster: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    delete = CliRestClient.delete

    async def slowly(self: CliRestClient, path: str, *more: Any) -> Obj:
        response = await delete(self, path, *more)
        cluster.wait_until_idle()
        return response

    file = tmp_path / "all.yaml"
    file.write_text(f"{SHIP}---{SHIPS}")
    cluster.apply(SHIPS, SHIP)
    monkeypatch.setattr(CliRestClient, "delete", slowly)
    assert run(["delete", "-f", str(file)]) == 0


def test_scale_counts_replicas_where_their_kind_has_them(cluster: Cluster) -> None:
    cluster.apply(SHIPS, SHIP)
    assert run(["scale", "ship/ark", "--current-replicas=3", "--replicas=2"]) == 1
    assert run(["scale", "ship/ark", "--current-replicas=1", "--replicas=2", "--timeout=20s"]) == 0
    assert run(["scale", "ship/ark", "--replicas=3", "--timeout=1s"]) == 1, "nobody brings the third"


def test_a_dry_run_of_drain_on_the_server_meets_the_budgets(
    cluster: Cluster, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run(["run", "web", "--image=web"]) == 0
    cluster.wait("pod/web", "Ready")
    assert run(["create", "pdb", "web", "--selector=run=web", "--min-available=1"]) == 0
    assert run(["drain", "node-1", "--force", "--dry-run=server", "--timeout=2s"]) == 1
    assert "drained" not in capsys.readouterr().out


def test_a_workloads_name_stands_for_a_pod_that_stays(cluster: Cluster, capsys: pytest.CaptureFixture[str]) -> None:
    cluster.simulate_pods("app=web", shutdown_delay=3600)
    for name in ("a", "b"):
        assert run(["run", name, "--image=web", "--labels=app=web"]) == 0
        cluster.wait(f"pod/{name}", "Ready")
    assert run(["create", "service", "clusterip", "web", "--tcp=80"]) == 0
    assert run(["delete", "pod/a", "--wait=false"]) == 0
    assert run(["logs", "svc/web"]) == 0
    assert "using pod/b" in capsys.readouterr().err


def test_port_forward_exits_with_pod(cluster: Cluster) -> None:
    """Scripts start it again then, and so reach the pod's successor."""
    assert run(["run", "web", "--image=web"]) == 0
    cluster.wait("pod/web", "Ready")
    command = [sys.executable, "-m", "skiff.ctl", "port-forward", "--address=127.0.0.1", "web", ":80"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as forwarding:
        assert forwarding.stdout is not None
        assert forwarding.stdout.readline().startswith("Forwarding from")
        cluster.delete("pod/web")
        try:
            assert forwarding.communicate(timeout=30)[1] == "error: lost connection to pod\n"
        finally:
            forwarding.kill()
    assert forwarding.returncode == 1


@pytest.mark.parametrize("output", ["", "json"])
def test_events_that_are_followed_are_complete_and_of_the_wanted_type(
    output: str, cluster: Cluster, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    get, watch, meanwhile = CliRestClient.get, CliRestClient.watch, ["Meanwhile"]

    def happen(reason: str, type_: str) -> None:
        about = {"kind": "Pod", "name": "web", "namespace": cluster.namespace}
        head = {"apiVersion": "v1", "kind": "Event", "metadata": {"generateName": "web-"}}
        cluster.create({**head, "involvedObject": about, "reason": reason, "type": type_})

    async def then_one_more(self: CliRestClient, path: str, *more: Any) -> Obj:
        response = await get(self, path, *more)
        if path.endswith("/events") and meanwhile:
            happen(meanwhile.pop(), "Warning")
        return response

    async def until_the_last(self: CliRestClient, *more: Any) -> AsyncIterator[WatchEvent]:
        happen("Harmless", "Normal")
        happen("Last", "Warning")
        async for event in watch(self, *more):
            yield event
            if b"Last" in event.object:
                raise click.Abort

    monkeypatch.setattr(CliRestClient, "get", then_one_more)
    monkeypatch.setattr(CliRestClient, "watch", until_the_last)
    run(["events", "--types=warning", "--watch", f"--output={output}"])
    assert re.findall("Meanwhile|Harmless|Last", capsys.readouterr().out) == ["Meanwhile", "Last"]
