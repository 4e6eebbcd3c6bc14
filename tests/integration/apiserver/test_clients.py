"""Other clients and their habits: kr8s, a bulk apply as helm does it, two managers of one object."""

from __future__ import annotations

import json
import os
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import kr8s.asyncio
import pytest
import yaml
from kr8s.asyncio.objects import ConfigMap, Deployment, Pod, Service

from tests.integration.apiserver.test_tools import BINARIES, MANIFEST
from tests.integration.components import ApiServer

#: The number of objects in the bulk apply; kubectl needs half a minute for 200.
RELEASE = int(os.environ.get("RELEASE_SIZE") or 20)
# Kr8s warns if the server's version is not one that its authors tried.
pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore:Kubernetes version")]
Run = Callable[..., subprocess.CompletedProcess[str]]


async def test_kr8s_makes_finds_changes_and_deletes(server: ApiServer, namespace: str) -> None:
    api = await kr8s.asyncio.api(kubeconfig=str(server.kubeconfig()), namespace=namespace)
    assert (await api.version())["major"] == "1"
    spec = {"containers": [{"name": "c", "image": "nginx"}]}
    pod = await Pod({"metadata": {"name": "p", "labels": {"a": "b"}}, "spec": spec}, api=api)
    assert not await pod.exists()
    await pod.create()
    assert await pod.exists()
    await pod.label({"x": "y"})
    await pod.annotate(note="n")
    await pod.patch({"metadata": {"labels": {"z": "1"}}})
    await pod.refresh()
    assert pod.labels == {"a": "b", "x": "y", "z": "1"}
    assert pod.annotations["note"] == "n"
    listing: list[Any] = [item async for item in api.get("pods", label_selector={"x": "y"}, namespace=namespace)]
    assert [item.name for item in listing] == ["p"]
    assert [item async for item in api.get("pods", field_selector="metadata.name=q", namespace=namespace)] == []
    deployment = await Deployment(yaml.safe_load(MANIFEST.partition("---")[0]), api=api)
    await deployment.create()
    await deployment.patch({"spec": {"replicas": 3}})
    assert deployment.replicas == 3
    service = await Service(yaml.safe_load(MANIFEST.partition("---")[2]), api=api)
    await service.create()
    assert (await Service.get("web", namespace=namespace, api=api)).spec.type == "NodePort"
    await pod.delete()
    with pytest.raises(kr8s.NotFoundError):
        await Pod.get("p", namespace=namespace, api=api, timeout=1)


async def test_kr8s_watches(server: ApiServer, namespace: str) -> None:
    api = await kr8s.asyncio.api(kubeconfig=str(server.kubeconfig()), namespace=namespace)
    one = await ConfigMap({"metadata": {"name": "one"}, "data": {"a": "1"}}, api=api)
    await one.create()
    seen = []
    async for event, obj in api.watch("configmaps", namespace=namespace):
        seen.append((event, obj.name))
        if len(seen) == 1:
            await one.patch({"data": {"a": "2"}})
        elif len(seen) == 2:
            await one.delete()
        else:
            break
    assert seen == [("ADDED", "one"), ("MODIFIED", "one"), ("DELETED", "one")]


@pytest.fixture
def kubectl(server: ApiServer, namespace: str, tmp_path: Path) -> Run:
    """The newest kr8s; the test checks the responses."""
    if not BINARIES:
        pytest.skip("kubectl is not installed")

    def run(*arguments: str, text: str = "") -> subprocess.CompletedProcess[str]:
        argv = [str(BINARIES[-1]), f"--kubeconfig={server.kubeconfig()}", f"--namespace={namespace}", *arguments]
        environment = {**os.environ, "HOME": str(tmp_path)}
        return subprocess.run(argv, input=text, capture_output=True, text=True, env=environment, check=False)

    return run


def release(size: int) -> str:
    """The objects of a big chart: several kinds, all with its label."""
    documents: list[dict[str, Any]] = []
    for number in range(size // 5):
        name = f"part-{number}"
        labels = {"app": name}
        pod = {"containers": [{"name": "c", "image": "nginx", "envFrom": [{"configMapRef": {"name": name}}]}]}
        template = {"metadata": {"labels": labels}, "spec": pod}
        deployment = {"selector": {"matchLabels": labels}, "template": template}
        documents += [
            {"apiVersion": "v1", "kind": "ServiceAccount"},
            {"apiVersion": "v1", "kind": "ConfigMap", "data": {"a": str(number)}},
            {"apiVersion": "v1", "kind": "Secret", "stringData": {"s": str(number)}},
            {"apiVersion": "v1", "kind": "Service", "spec": {"selector": labels, "ports": [{"port": 80}]}},
            {"apiVersion": "apps/v1", "kind": "Deployment", "spec": deployment},
        ]  # fmt: skip
        for document in documents[-5:]:
            document["metadata"] = {"name": name, "labels": {"release": "r"}}
    return json.dumps({"apiVersion": "v1", "kind": "List", "items": documents})


@pytest.mark.timeout(180 + RELEASE)
def test_a_bulk_apply(kubectl: Run) -> None:
    text = release(RELEASE)
    kinds = "serviceaccounts,configmaps,secrets,services,deployments"
    first = kubectl("apply", "-f", "-", text=text)
    assert first.returncode == 0, first.stderr
    assert first.stdout.count(" created\n") == RELEASE
    again = kubectl("apply", "-f", "-", text=text)
    assert again.returncode == 0, again.stderr
    output = [line.rpartition(" ")[2] for line in again.stdout.splitlines()]
    # stringData cannot be read back, so kubectl patches each secret.
    assert (output.count("unchanged"), output.count("configured")) == (RELEASE * 4 // 5, RELEASE // 5)
    pruned = kubectl("apply", "--prune", "-l", "release=r", "-f", "-", text=release(RELEASE // 2))
    assert pruned.returncode == 0, pruned.stderr
    assert pruned.stdout.count(" pruned\n") == RELEASE // 2 * 4 // 5  # ServiceAccounts are not deleted
    left = kubectl("get", kinds, "-l", "release=r", "-o", "name").stdout.splitlines()
    assert len(left) == RELEASE // 2 + RELEASE // 10
    gone = kubectl("delete", kinds, "-l", "release=r", "--wait=false")
    assert (gone.returncode, gone.stdout.count(" deleted")) == (0, len(left)), gone.stderr


def test_two_managers_of_one_object(kubectl: Run) -> None:
    def applied(manager: str, data: dict[str, str], *more: str) -> subprocess.CompletedProcess[str]:
        text = json.dumps({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "shared"}, "data": data})
        return kubectl("apply", "--server-side", f"--field-manager={manager}", *more, "-f", "-", text=text)

    assert "serverside-applied" in applied("ann", {"a": "1", "b": "1"}).stdout
    assert "serverside-applied" in applied("bob", {"c": "1"}).stdout
    rejected = applied("bob", {"a": "2", "c": "1"})
    assert rejected.returncode != 0
    assert 'Apply failed with 1 conflict: conflict with "ann": .data.a' in rejected.stderr
    assert "serverside-applied" in applied("bob", {"a": "2", "c": "1"}, "--force-conflicts").stdout
    assert "serverside-applied" in applied("ann", {"b": "1"}).stdout  # ann gives up the field that bob has taken over
    fetched = json.loads(kubectl("get", "configmap", "shared", "-o", "json", "--show-managed-fields").stdout)
    assert fetched["data"] == {"a": "2", "b": "1", "c": "1"}
    owned = {entry["manager"]: set(entry["fieldsV1"]["f:data"]) for entry in fetched["metadata"]["managedFields"]}
    assert owned == {"ann": {"f:b"}, "bob": {"f:a", "f:c"}}
