"""The decisions of rootless clusters. tests/e2e/rootless runs real ones."""

import asyncio
import json
import os
from contextlib import nullcontext
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import httpx
import pytest

from apimachinery import Obj
from apimachinery.errors import StatusError
from component_base import id_maps
from component_base.processes import boot_id
from cri_shim.images.image_catalog import ImageInfo
from skiff.commands import outdated_workloads
from skiff.compose import target
from skiff.errors import CommandError
from skiff.node.config import settings
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.rootless import cgroups, checkpoints, lifecycle, prerequisites
from skiff.rootless.directory import NodeDirectory, NodeRecord, PublishedPort
from skiff.rootless.ports import PortDriver, PortPublisher

DELEGATED = "sys/fs/cgroup/user.slice/user-1000.slice/user@1000.service/cgroup.controllers"
RESTRICTED = {"proc/sys/kernel/apparmor_restrict_unprivileged_userns": "1"}
READY_HOST = {
    "etc/subuid": "bob:100000:65536\nann:165536:65536",
    "etc/subgid": "1000:100000:65536",
    "dev/net/tun": "",
    "proc/sys/net/bridge": "",
    "sys/fs/cgroup/cgroup.controllers": "",
    DELEGATED: "cpu memory pids",
    "bin/rootlesskit": "#!/bin/sh",
}


@pytest.mark.parametrize(
    ("changes", "command"),
    [
        ({}, ""),
        (RESTRICTED, ""),
        (RESTRICTED | {"bin/rootlesskit": "#!/bin/sh\necho permission denied >&2; exit 1"}, "sudo apparmor_parser -r"),
        ({"etc/subuid": "ann:100000:10\nbob:200000:65536"}, "sudo usermod --add-subuids 265536-331071 ann"),
        ({DELEGATED: "memory pids"}, "Delegate=cpu memory pids"),
        ({DELEGATED: None}, "sudo loginctl enable-linger ann"),
        ({"proc/sys/user/max_user_namespaces": "0"}, "user.max_user_namespaces="),
        ({"proc/sys/net/bridge": None}, "sudo modprobe br_netfilter"),
    ],
)
def test_prerequisites(changes: Obj, command: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(tmp_path / "bin"))
    for name, text in (READY_HOST | changes).items():
        if text is not None:
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).write_text(text)
            (tmp_path / name).chmod(0o755)
    problems = prerequisites.inspect_host(tmp_path, "ann", 1000)
    assert [command in problem.command for problem in problems] == ([True] if command else [])


def test_a_reused_pid_is_not_signalled(tmp_path: Path) -> None:
    node = NodeDirectory(tmp_path)
    node.write(NodeRecord(boot_id(), owner=(os.getpid(), "1")))
    assert not lifecycle.stop(node)


def test_an_unmapped_id_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(id_maps, "mapped_ids", lambda kind: (range(1), range(1, 65537)))
    with pytest.raises(OSError, match=r"GID 65537 is not mapped .* highest is 65536"):
        id_maps.require_mapped("gid", None, 0, 65536, 65537)


@pytest.mark.parametrize("protocol", ["tcp", "udp"])
def test_ports_are_published_only_on_loopback(monkeypatch: pytest.MonkeyPatch, protocol: str) -> None:
    def rootlesskit(request: httpx.Request) -> httpx.Response:
        port = json.loads(request.content)
        addresses.append(port["parentIP"])
        return httpx.Response(400 if port["parentPort"] in (80, 8080) else 201, json={"id": 1})

    addresses: list[str] = []
    monkeypatch.setattr(httpx, "HTTPTransport", lambda **_: httpx.MockTransport(rootlesskit))
    PortDriver(Path("socket")).add(protocol, 80, "10.96.0.5", 80)
    assert addresses == ["127.0.0.1"] * 3


def test_a_port_that_fails_is_reported_once_and_blocks_no_other() -> None:
    bad, good = (PublishedPort("service/a", "default", "tcp", number, "10.96.0.5", 80) for number in (80, 81))
    driver, save, report = Mock(), Mock(), Mock()
    driver.add.side_effect = [OSError("no"), (7, 8081), OSError("no")]
    publisher = PortPublisher(driver, save, report)
    publisher.sync([bad, good])
    assert [port.host_port for port in save.call_args.args[0]] == [8081]
    publisher.sync([bad])
    driver.remove.assert_called_once_with(7)
    save.assert_called_with([])
    assert report.call_count == 2


def stored(uid: str, kind: str, owner: str = "", manager: str = "test", **fields: Any) -> dict[str, Obj]:
    owners = [{"uid": owner, "controller": True}] if owner else []
    metadata = {"uid": uid, "ownerReferences": owners, "managedFields": [{"manager": manager}]}
    return {uid: {"kind": kind, "metadata": metadata, **fields}}


def test_a_rollback_undoes_a_tests_changes_but_not_the_controllers() -> None:
    saved = stored("app", "Deployment") | stored("edited", "Secret", data=1) | stored("deleted", "Secret")
    current = stored("app", "Deployment", status=1) | stored("set", "ReplicaSet", "app") | stored("pod", "Pod", "set")
    current |= stored("edited", "Secret", data=2) | stored("ca", "ConfigMap", manager="kube-controller-manager")
    current |= stored("new", "Job") | stored("child", "Pod", "new") | stored("cycle", "Secret", "cycle")
    restored = {name: saved[name] for name in ("edited", "deleted")}
    assert checkpoints.differences(saved, current) == restored | dict.fromkeys(("new", "child", "cycle"))


def stateful_set(name: str, owner: str = "", **spec: Any) -> dict[str, Obj]:
    objects = stored(
        name, "StatefulSet", owner, spec={"volumeClaimTemplates": [{"metadata": {"name": "data"}}], **spec}
    )
    objects[name]["metadata"] |= {"name": name, "namespace": "n"}
    return objects


def bound_claim(name: str, owner: str = "", namespace: str = "n") -> dict[str, Obj]:
    objects = stored(name, "PersistentVolumeClaim", owner)
    objects[name]["metadata"] |= {"name": name, "namespace": namespace}
    return objects | stored(f"pv-{name}", "PersistentVolume", spec={"claimRef": {"uid": name}})


@pytest.mark.parametrize(
    ("saved", "later"),
    [
        (stateful_set("db", replicas=2), bound_claim("data-db-0") | bound_claim("data-db-1")),
        (stateful_set("db", replicas=1, ordinals={"start": 5}), bound_claim("data-db-5")),
        (stored("cr", "Database"), stateful_set("db", "cr", replicas=1) | bound_claim("data-db-0")),
        (
            stored("cr", "Database") | stateful_set("db", "cr", replicas=1),
            stateful_set("db", "cr", replicas=2) | bound_claim("data-db-1"),
        ),
        (stored("pod", "Pod"), bound_claim("pod-scratch", "pod")),
    ],
    ids=["statefulset", "first ordinal", "operator", "operator scales", "ephemeral"],
)
def test_a_rollback_keeps_the_volumes_that_saved_objects_got_later(
    saved: dict[str, Obj], later: dict[str, Obj]
) -> None:
    assert checkpoints.differences(saved, saved | later) == {}


def test_a_rollback_deletes_the_volumes_that_no_saved_object_asks_for() -> None:
    saved = stateful_set("db", replicas=1)
    added = bound_claim("data-db-1") | bound_claim("data-db-0", namespace="other") | bound_claim("logs-db-0")
    added |= stateful_set("new", replicas=1) | bound_claim("data-new-0")
    assert checkpoints.differences(saved, stateful_set("db", replicas=2) | added) == saved | dict.fromkeys(added)


class SecretsApi:
    """An API with only Secrets, whose next `failures` lists fail."""

    def __init__(self, *names: str, failures: int = 0) -> None:
        self.names = set(names)
        self.failures = failures

    async def get_bytes(self, root: str, accept: str) -> bytes:
        resource = {"resource": "secrets", "responseKind": {"kind": "Secret"}, "verbs": ["list", "delete"]}
        groups = [{"versions": [{"version": "v1", "resources": [resource]}]}] if root == "/api" else []
        return json.dumps({"items": groups}).encode()

    async def get(self, path: str) -> Obj:
        if self.failures:
            self.failures -= 1
            raise StatusError(503, "ServiceUnavailable", "not now")
        return {"items": [{"metadata": {"name": name, "uid": name}} for name in self.names]}

    async def delete(self, path: str, options: Obj) -> None:
        self.names.remove(path.rpartition("/")[2])


async def test_a_rollback_deletes_nothing_that_the_checkpoint_could_not_list() -> None:
    api: Any = SecretsApi("earlier", failures=1)
    await checkpoints.roll_back(api, await checkpoints.read_checkpoint(api))
    assert api.names == {"earlier"}


async def test_a_rollback_is_not_finished_while_a_list_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(checkpoints, "POLL_SECONDS", 0)
    api: Any = SecretsApi()
    saved = await checkpoints.read_checkpoint(api)
    api.names, api.failures = {"new"}, 2
    await checkpoints.roll_back(api, saved)
    assert not api.names


def test_outdated_workloads_are_named_without_a_tenants_text() -> None:
    def pod(owner: str, image_id: str) -> Obj:
        owners = [{"kind": "StatefulSet", "name": owner, "controller": True}]
        return {
            "metadata": {"name": "p", "namespace": "n", "ownerReferences": owners},
            "spec": {"containers": [{"name": "a", "image": "NOT VALID"}, {"name": "b", "image": "app"}]},
            "status": {"containerStatuses": [{"name": "b", "imageID": image_id}]},
        }

    tags = ["docker.io/library/app:latest"]
    pods = [pod("current", "new"), pod("db", "old"), pod("two words", "old")]
    assert list(outdated_workloads.find(pods, tags, [ImageInfo("new", {}, "", 0, tags)])) == [
        "statefulset/db still runs the old app: kubectl rollout restart -n n statefulset/db",
        "pod/p in n still runs the old app; recreate it",
    ]


def test_the_directory_of_another_user_is_not_used(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.setattr(os, "geteuid", lambda: os.getuid() + 1)
    with pytest.raises(CommandError, match="belongs to UID"):
        target.select(tmp_path)
    with pytest.raises(CommandError, match="belongs to UID"), lifecycle._temporary():
        pass
    with pytest.raises(CommandError, match="belongs to UID"):
        lifecycle.delete(NodeDirectory(tmp_path))


@pytest.mark.parametrize(("state_dir", "hint"), [("", "--state-dir DIR` keeps them"), ("kept", "are in .*/kept/log")])
def test_a_failed_start_says_where_the_logs_are(
    state_dir: str, hint: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.setattr(prerequisites, "require", lambda: None)
    monkeypatch.setattr(lifecycle, "_rootlesskit_command", lambda *_: ["sh", "-c", "echo timed out >&2"])
    monkeypatch.setattr(cgroups, "delegated_v1", lambda _: [])
    monkeypatch.setattr(cgroups, "wrap", lambda command, environment, _: (command, environment))
    with (
        pytest.raises(CommandError, match=f"did not start: timed out\n.*{hint}"),
        lifecycle.running(tmp_path / state_dir if state_dir else None, print),
    ):
        pass


@pytest.mark.looptime
@pytest.mark.parametrize(("seconds", "warnings"), [(15, 0), (600, 1)])
async def test_outdated_workloads_are_listed_on_a_slow_host_but_not_awaited_forever(
    seconds: int, warnings: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    client = Mock(get=lambda *_: asyncio.sleep(seconds, {"items": []}))
    monkeypatch.setattr(outdated_workloads, "RestClient", lambda *_: nullcontext(client))
    monkeypatch.setattr(outdated_workloads, "KubeConfig", Mock())
    layout = Layout.of(tmp_path)
    settings.save(layout.settings, ClusterSettings(node_name="n"))
    assert len(await outdated_workloads.describe(layout, [], [])) == warnings


@pytest.mark.parametrize("link", ["skiff", "skiff/rootless"])
def test_no_cluster_is_kept_where_a_temporary_one_would_replace_it(
    link: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    (tmp_path / "larger-disk").mkdir()
    (tmp_path / link).parent.mkdir(exist_ok=True)
    (tmp_path / link).symlink_to(tmp_path / "larger-disk")
    with pytest.raises(CommandError, match="reserved"), lifecycle._persistent(tmp_path / "skiff/rootless/1"):
        pass
