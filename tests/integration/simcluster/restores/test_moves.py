"""`skiff volumes failover` and `migrate` never start a pod without its host directory, and overwrite nothing.

The controllers, the scheduler and the agents' work on directories are real. Each node has its own tree, a backup's
snapshot is the content of one file, and a copy takes the place of rsync.
"""

import asyncio
import json
import re
import shutil
import time
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, nullcontext
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest
from click.testing import CliRunner
from msgspec.structs import replace

from apimachinery import Obj
from contracts.storage_operations import SCHEDULES, HostPath
from kubeclient.rest import MERGE_PATCH, RestClient
from skiff.__main__ import root
from skiff.backup import host_paths
from skiff.backup.agent_service import NodeBackups
from skiff.commands.node import _hold_applications
from skiff.errors import CommandError
from skiff.node.addons import storage_crds
from skiff.operations import cluster as operations
from skiff.repository.repository import Backups
from skiff.restore.files import host_directories
from skiff.restore.files.host_path_restore import Request
from skiff.restore.move import plan
from skiff.restore.move.agent_service import NodeMoves
from skiff.restore.move.options import MoveOptions
from skiff.testing import ClusterFactory
from skiff.volumes import node_loss, volume_data
from skiff.volumes.agent import rsync
from skiff.volumes.applications import NodeContents, Workload
from tests.support.simulated_backups import Site, claim, obj, workload
from tests.support.storage_agents import StorageHost

pytestmark = pytest.mark.slow
PATH, SAVED = "/srv/wiki", "5" * 64
HOSTNAME = "kubernetes.io/hostname"


class Home:
    """The node `old`, which has the directory PATH and its backup, and the empty node `new`."""

    def __init__(self, site: Site, patch: pytest.MonkeyPatch) -> None:
        self.site, self.cluster, self.old = site, site.cluster, site.node
        self.cluster.apply(*(body for _, body in storage_crds.objects() if "Schedule" in body["spec"]["names"]["kind"]))
        self.before_call: Callable[[object], object] = lambda _: None
        self.file(self.old).parent.mkdir(parents=True)
        self.file(self.old).write_text("present")
        site.directories[PATH] = SAVED
        self._stream = deque[Path]()
        patch.setattr(operations.Cluster, "agent", lambda _, name, *__: self._agent(name))
        patch.setattr(host_paths, "bind_mount", lambda _, source, *__, **___: nullcontext(source.resolve()))
        patch.setattr(rsync, "require", lambda: "rsync")
        patch.setattr(rsync, "send", self._send)
        patch.setattr(rsync, "receive", self._receive)
        patch.setattr(volume_data, "extract", self._extract)
        patch.setattr("skiff.backup.images.saved_load_times", lambda *_: {})
        for module in ("host_path_restore", "directory_exchange"):
            patch.setattr(f"skiff.restore.files.{module}.sync_filesystem", lambda _: None)
        patch.setattr(node_loss, "check_not_renewing", AsyncMock())

    def deploy(self, kind: str = "Deployment", path: str = PATH, read_only: bool = False, **pod: Any) -> None:
        mount = {"name": "files", "mountPath": "/files", "readOnly": read_only}
        pod |= {"volumes": [{"name": "files", "hostPath": {"path": path, "type": "DirectoryOrCreate"}}]}
        pod |= {"containers": [{"name": "a", "image": "skiff.local/toolbox", "volumeMounts": [mount]}]}
        spec = {"repository": "/backups", "keep": 1, "hostPaths": [{"node": self.old, "path": PATH}]}
        schedule = obj("storage.skiff.dev/v1alpha1/ClusterBackupSchedule", "default", spec=spec)
        self.cluster.apply(workload(kind, "wiki:1", "", pod), schedule)
        self.site.back_up()
        [self.new] = self.cluster.add_nodes(1)
        self.cluster.wait_until_idle()

    def lose_node(self) -> None:
        self.cluster.stop_node(self.old)
        status = {"status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}}
        self.site.call(lambda client: client.patch(f"/api/v1/nodes/{self.old}/status", status))

    def remove_node(self) -> None:
        """Also does what the garbage collector would do a minute later."""
        self.cluster.delete(f"node/{self.old}")
        for pod in self.cluster.list("pods"):
            path = f"/api/v1/namespaces/shop/pods/{pod['metadata']['name']}"
            if pod["spec"].get("nodeName"):
                self.site.call(partial(RestClient.delete, path=path, body={"gracePeriodSeconds": 0}))

    def file(self, node: str) -> Path:
        return Path(f"{self.site.directory}/{node}/root{PATH}/file")

    def run(self, command: str, *flags: str, code: int = 0) -> str:
        words = [self.old, "--yes"] if command == "failover" else [f"--from={self.old}"]
        words += [*flags, "--wait=30s", f"--state-dir={self.site.layout.state}"]
        result = CliRunner().invoke(root, ["volumes", command, *words], catch_exceptions=False)
        assert result.exit_code == code, result.output
        return result.output

    def running_on(self) -> list[str]:
        self.cluster.wait_until_idle()
        pods = [pod for pod in self.cluster.list("pods") if not pod["metadata"].get("deletionTimestamp")]
        return [pod["spec"]["nodeName"] for pod in pods if pod["spec"].get("nodeName")]

    def ever_on_new_node(self, since: str) -> bool:
        """Replays all changes of pods, so that one which ran only for a moment counts."""

        async def replay(client: RestClient) -> bool:
            spec = {"containers": [{"name": "a", "image": "a"}], "schedulerName": "none"}
            await client.create("/api/v1/namespaces/default/pods", {"metadata": {"name": "last"}, "spec": spec})
            async for event in client.watch("/api/v1/pods", {"resourceVersion": since}):
                pod = json.loads(event.object)
                if pod["metadata"]["name"] == "last" or pod["spec"].get("nodeName") == self.new:
                    break
            return bool(pod["metadata"]["name"] != "last")

        self.cluster.wait_until_idle()
        return self.site.call(replay)

    def version(self) -> str:
        return str(self.site.call(lambda client: client.get("/api/v1/pods"))["metadata"]["resourceVersion"])

    def scheduled(self) -> list[Obj]:
        return list(self.site.get("clusterbackupschedule/default")["spec"]["hostPaths"])

    def _send(self, _connection: object, tree: Path, *_: object, **__: object) -> None:
        self._stream.append(shutil.copytree(tree, self.site.directory / "in-flight"))

    def _receive(self, _connection: object, target: Path, *_: object) -> None:
        self._stream.popleft().rename(target)

    def _extract(self, _restic: object, saved: Any, name: str, staging: Path, _room: int) -> dict[str, str]:
        (staging / name).mkdir(parents=True)
        (staging / name / "file").write_text(saved.snapshot)
        return {}

    @asynccontextmanager
    async def _agent(self, node: str) -> AsyncIterator[Any]:
        prefix, layout = f"{self.site.directory}/{node}/root", StorageHost(self.site.directory / node).layout
        layout = StorageHost(layout.state / "state").layout

        def on_node(value: Any) -> Any:
            match value:
                case list():
                    return list(map(on_node, value))
                case Request():
                    return replace(value, target=on_node(value.target))
                case host_paths.Directory():
                    return replace(value, location=on_node(value.location))
                case HostPath():
                    return replace(value, path=prefix + value.path, mounts=())
            return value

        async def call(method: Callable[..., object], *arguments: object) -> object:
            if method is NodeMoves.receive_directories:
                await asyncio.sleep(0)  # the source fills the stream first
            if method is NodeMoves.list_images:
                return {}
            self.before_call(method)
            service = NodeBackups if method is NodeBackups.resolve_host_path else NodeMoves
            return method(service(Mock(layout=layout)), *map(on_node, arguments))

        yield Mock(node=node, call=call)


@pytest.fixture
def home(cluster_factory: ClusterFactory, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Home]:
    with cluster_factory() as cluster:
        yield Home(Site(cluster, tmp_path, monkeypatch), monkeypatch)


def result(output: str) -> str:
    """Returns the row of the table."""
    return " ".join(output[output.index("NAME  ") :].splitlines()[1].split()[2:])


@pytest.mark.parametrize("command", ["failover", "migrate"])
@pytest.mark.parametrize(("kind", "selection"), [("Deployment", ""), ("StatefulSet", ""), ("Deployment", "nodeName")])
def test_a_workload_follows_its_directory(home: Home, command: str, kind: str, selection: str) -> None:
    home.deploy(kind, **({selection: home.old} if selection else {}))
    if command == "failover":
        home.lose_node()

    def check_stopped(method: object) -> None:
        if method is NodeMoves.receive_directories:
            assert set(home.running_on()) <= ({home.old} if command == "failover" else set())

    home.before_call, content = check_stopped, SAVED if command == "failover" else "present"
    output = home.run(command)
    assert result(output).startswith("restored" if command == "failover" else "moved")
    assert (home.running_on(), home.file(home.new).read_text()) == ([home.new], content)
    assert [(entry["node"], entry["path"]) for entry in home.scheduled()] == [(home.new, PATH)]
    assert f"now includes {home.new}:{PATH} instead of {home.old}:{PATH}" in output
    home.file(home.new).write_text("later")
    home.cluster._call("add_nodes", names=["another"], capacity={}, labels={})
    home.run(command)
    assert (home.running_on(), home.file(home.new).read_text()) == ([home.new], "later")
    assert not home.file("another").exists()


@pytest.mark.parametrize("command", ["failover", "migrate"])
def test_a_directory_with_other_files_is_missing(home: Home, command: str) -> None:
    home.deploy()
    home.file(home.new).parent.mkdir(parents=True)
    home.file(home.new).write_text("foreign")
    if command == "failover":
        home.lose_node()
    since = home.version()
    assert result(home.run(command, code=3)).startswith(f"missing - - node {home.new} has other files there")
    assert not home.ever_on_new_node(since)
    assert command == "failover" or home.running_on() == [home.old]
    assert [path.read_text() for path in home.file(home.new).parents[1].rglob("file")] == ["foreign"]
    assert home.scheduled() == [{"node": home.old, "path": PATH}]


def test_a_directory_without_a_backup_needs_the_owners_consent(home: Home) -> None:
    home.site.directories.clear()
    home.deploy()
    home.lose_node()
    since, flag = home.version(), f"--skip-volume={home.old}:{PATH}"
    assert result(home.run("failover", code=3)).startswith("missing - - no backup has it; `--skip-volume")
    assert not home.ever_on_new_node(since)
    assert "does not move the host directory" in home.run("failover", f"{flag}2", code=1)
    assert result(home.run("failover", flag)).startswith("skipped")
    assert home.running_on() == [home.new]


def test_a_pod_that_has_been_evicted_to_an_empty_directory_gets_its_files(home: Home) -> None:
    home.deploy()
    home.lose_node()
    home.remove_node()
    assert home.running_on() == [home.new]
    home.before_call = lambda method: method is NodeMoves.receive_directories and _assert_none(home.running_on())
    assert result(home.run("failover")).startswith("restored")
    assert (home.running_on(), home.file(home.new).read_text()) == ([home.new], SAVED)


def _assert_none(nodes: list[str]) -> None:
    assert not nodes


def test_the_removal_of_a_node_holds_its_applications_until_their_restore(home: Home) -> None:
    home.deploy()
    home.lose_node()
    since = home.version()
    [warning] = operations.run(home.site.layout, print, lambda api: _hold_applications(api, home.old))
    assert f"waits for {home.old}:{PATH}; if {home.old} is lost, `skiff volumes failover {home.old}`" in warning
    home.remove_node()
    assert not home.ever_on_new_node(since)
    assert result(home.site.run(f"skiff restore volumes --node={home.old}")).startswith("restored")
    assert (home.running_on(), home.file(home.new).read_text()) == ([home.new], SAVED)


def test_a_directory_that_has_left_its_schedule_is_still_restored(home: Home) -> None:
    home.deploy()
    home.lose_node()
    home.site.call(lambda client: client.patch(f"{SCHEDULES}/default", {"spec": {"hostPaths": None}}, MERGE_PATCH))
    output = home.run("failover")
    assert f"run `skiff backup schedule set --include-path {home.new}:{PATH}`" in output
    assert (home.running_on(), home.file(home.new).read_text()) == ([home.new], SAVED)


def test_the_paths_of_the_node_do_not_block(home: Home) -> None:
    home.deploy("DaemonSet")
    mounts = [{"name": name, "mountPath": f"/{name}"} for name in ("logs", "socket")]
    volumes = [
        {"name": "logs", "hostPath": {"path": "/var/log"}},
        {"name": "socket", "hostPath": {"path": "/srv/a.sock"}},
    ]
    pod = {"containers": [{"name": "a", "image": "skiff.local/toolbox", "volumeMounts": mounts}], "volumes": volumes}
    home.cluster.apply(workload("Deployment", "shipper:1", "", pod | {"nodeSelector": {HOSTNAME: home.old}}))
    home.cluster.wait_until_idle()
    home.lose_node()
    assert result(home.run("failover")) == "on its node - - each node has its own"


def test_a_failed_migration_continues_on_the_old_node(home: Home) -> None:
    def fail(method: object) -> None:
        if method is NodeMoves.receive_directories:
            raise CommandError("its disk is full")

    home.deploy()
    home.before_call = fail
    assert result(home.run("migrate", code=3)) == "missing - - its disk is full"
    assert home.running_on() == [home.old]


@pytest.mark.parametrize("command", ["failover", "migrate"])
def test_a_command_that_is_killed_after_its_copy_can_be_repeated(home: Home, command: str) -> None:
    home.deploy()
    if command == "failover":
        home.lose_node()
    since, send = home.version(), RestClient._send

    async def die_after_copy(client: RestClient, *arguments: Any) -> Any:
        if home.file(home.new).exists():
            raise SystemExit(137)
        return await send(client, *arguments)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(RestClient, "_send", die_after_copy)
        home.run(command, code=137)
    assert not home.ever_on_new_node(since)
    home.file(home.old).write_text("newer")
    assert result(home.run(command)).startswith("kept" if command == "failover" else "moved")
    assert home.file(home.new).read_text() == (SAVED if command == "failover" else "newer")
    assert home.running_on() == [home.new]


def unschedule(home: Home, *entries: Obj) -> None:
    patch = {"spec": {"hostPaths": list(entries)}}
    home.site.call(lambda client: client.patch(f"{SCHEDULES}/default", patch, MERGE_PATCH))


@pytest.mark.parametrize("is_shared", [False, True])
@pytest.mark.parametrize("command", ["failover", "migrate"])
def test_a_read_only_directory_without_a_backup_is_not_left_behind(
    home: Home, monkeypatch: pytest.MonkeyPatch, command: str, is_shared: bool
) -> None:
    home.site.directories.clear()
    home.deploy(read_only=True)
    unschedule(home)
    if command == "failover":
        home.lose_node()
    if is_shared:
        home.file(home.new).parent.mkdir(parents=True)
        home.file(home.new).write_text("present")
        monkeypatch.setattr(host_paths.mount_table, "filesystem_type", lambda *_: "nfs4")
        assert not operations.run(home.site.layout, print, lambda api: _hold_applications(api, home.old))
    elif command == "failover":
        assert result(home.run(command, code=3)).startswith("missing - - no backup has it")
        assert home.new not in home.running_on()
        return
    assert ("network share" if is_shared else "moved") in result(home.run(command))
    assert (home.running_on(), home.file(home.new).read_text()) == ([home.new], "present")


def test_a_network_share_is_not_copied_to_a_local_disk(home: Home, monkeypatch: pytest.MonkeyPatch) -> None:
    home.site.directories.clear()
    home.deploy()
    unschedule(home)
    monkeypatch.setattr(host_paths.mount_table, "filesystem_type", lambda *_: "nfs4")
    for flags in ((), (f"--to={home.new}",)):
        assert f"node {home.new} lacks this network share" in home.run("migrate", *flags, code=3)
        assert (home.running_on(), home.file(home.new).exists()) == ([home.old], False)


def mounting(path: str, **container: Any) -> Obj:
    container |= {"name": "a", "image": "skiff.local/toolbox", "volumeMounts": [{"name": "v", "mountPath": "/v"}]}
    return {"volumes": [{"name": "v", "hostPath": {"path": path}}], "containers": [container]}


@pytest.mark.parametrize(("filesystem", "moving"), [("nfs4", ["web"]), ("ext4", ["web", "wiki"])])
def test_the_migration_of_a_pvc_leaves_the_other_users_of_a_share(
    home: Home, monkeypatch: pytest.MonkeyPatch, filesystem: str, moving: list[str]
) -> None:
    pod = mounting(PATH)
    pod["volumes"].append({"name": "data", "persistentVolumeClaim": {"claimName": "data"}})
    home.cluster.apply(claim(), workload("Deployment", "web:1", "", pod))
    home.site.directories.clear()
    home.deploy()
    unschedule(home)
    monkeypatch.setattr(host_paths.mount_table, "filesystem_type", lambda *_: filesystem)

    async def make_plan(api: operations.Cluster) -> plan.MovePlan:
        return await plan.make(api, MoveOptions(node=home.old, volume=(await api.volume_of("shop/data")).name))

    [move] = operations.run(home.site.layout, print, make_plan).moves
    assert sorted(found.body["metadata"]["name"] for found in move.application.workloads) == moving
    assert [directory.location.path for directory in move.application.directories] == [PATH]


def test_an_application_is_not_stopped_if_an_earlier_one_takes_its_room(home: Home) -> None:
    cpu = int(home.site.get(f"node/{home.old}")["status"]["allocatable"]["cpu"])
    large = {"requests": {"cpu": f"{cpu * 400}m"}}
    for name in ("first", "second"):
        (home.file(home.old).parents[1] / name).mkdir()
        home.cluster.apply(workload("Deployment", f"{name}:1", "", mounting(f"/srv/{name}", resources=large)))
    home.deploy()
    filler = {"nodeName": home.new, "containers": [{"name": "a", "image": "a", "resources": large}]}
    home.cluster.apply(workload("Pod", "filler:1", "", filler))
    assert "Insufficient cpu" in home.run("migrate", code=3)
    assert sorted(home.running_on()) == sorted([home.old, home.new, home.new, home.new])


def test_the_reader_of_a_parent_follows_a_directory(home: Home) -> None:
    home.deploy(path="/srv", read_only=True)
    unschedule(home, {"node": home.old, "path": PATH}, {"node": home.old, "path": "/srv", "exclude": True})
    assert f"deployments/wiki in namespace shop will select node {home.new}" in home.run("migrate")
    assert (home.running_on(), home.file(home.new).read_text()) == ([home.new], "present")


@pytest.mark.parametrize("path", ["/", "/etc/localtime", "/etc/ssl/certs", "/usr/local/share/ca-certificates", "/sys"])
def test_read_only_paths_of_the_node_are_no_data(path: str) -> None:
    container = {"name": "a", "volumeMounts": [{"name": "v", "readOnly": True}]}
    spec = {"nodeName": "a", "containers": [container], "volumes": [{"name": "v", "hostPath": {"path": path}}]}
    pod = {"metadata": {"name": "a", "namespace": "shop"}, "spec": spec, "status": {"phase": "Running"}}
    workloads = [Workload("pods", pod, [pod])]
    contents = NodeContents(node="a", nodes={}, workloads=workloads, groups=[], volume_nodes={}, static_volumes={})
    assert contents.directories == []


def test_the_copy_of_an_application_that_has_moved_back_is_not_taken_for_its_data(home: Home) -> None:
    home.deploy()
    home.run("migrate")
    home.file(home.old).unlink()
    home.old, home.new = home.new, home.old
    home.run("migrate")
    home.old, home.new = home.new, home.old
    home.file(home.old).write_text("newer")
    assert home.running_on() == [home.old]
    home.lose_node()
    assert result(home.run("failover", code=3)).startswith(f"missing - - node {home.new} has a copy from a move of 2")
    assert home.new not in home.running_on()
    assert result(home.run("failover", f"--skip-volume={home.old}:{PATH}")).startswith("skipped")
    assert (home.running_on(), home.file(home.new).read_text()) == ([home.new], "present")


def test_a_failed_migration_with_nothing_to_copy_is_incomplete(home: Home) -> None:
    home.deploy()
    budget = {"minAvailable": 1, "selector": {"matchLabels": {"app": "wiki"}}}
    home.cluster.apply(obj("policy/v1/PodDisruptionBudget", "wiki", spec=budget))
    home.cluster.wait_until_idle()
    assert f"{home.old}:{PATH} stays: " in home.run("migrate", f"--skip-volume={home.old}:{PATH}", code=3)
    assert home.running_on() == [home.old]


def test_an_older_backup_of_a_directory_needs_the_owners_consent(home: Home, monkeypatch: pytest.MonkeyPatch) -> None:
    home.deploy()
    [older], create = home.site.backups, Backups.__init__
    last = replace(older, id="b" * 12, sequence=2, time=time.time(), repository="/unreachable")
    monkeypatch.setattr(Backups, "__init__", lambda self, accesses, report, *_: create(self, accesses, report, [last]))
    home.lose_node()
    since = home.version()
    note = result(home.run("failover", code=3))
    assert note.startswith(f"missing - - its last backup is backup {last.id} of ")
    assert re.search(f"`skiff restore directory .* --backup={older.short_id}`", note)
    assert not home.ever_on_new_node(since)

    # What that command does on the new node.
    entry = older.volumes[0]
    request = host_directories.request_for(older, entry, HostPath(node=home.new, path=PATH))

    async def restore(_: object) -> None:
        async with home._agent(home.new) as agent:
            await agent.call(NodeMoves.download_directories, {entry.name: None}, [request])

    operations.run(home.site.layout, print, restore)
    assert result(home.run("failover")).startswith(f"kept {older.short_id}")
    assert (home.running_on(), home.file(home.new).read_text()) == ([home.new], SAVED)


def add_cron_job(home: Home) -> None:
    pod = home.site.get("deployment/wiki")["spec"]["template"]["spec"] | {"nodeSelector": {HOSTNAME: home.old}}
    home.cluster.apply(workload("CronJob", "import:1", "", pod, suspend=True))


def start_job(home: Home) -> None:
    cron_job = home.site.get("cronjob/import")
    owner = {"apiVersion": "batch/v1", "kind": "CronJob", "name": "import", "uid": cron_job["metadata"]["uid"]}
    metadata, spec = {"ownerReferences": [owner | {"controller": True}]}, cron_job["spec"]["jobTemplate"]["spec"]
    home.cluster.apply(obj("batch/v1/Job", "import-1", metadata, spec=spec | {"backoffLimit": 6}))
    home.cluster.wait_until_idle()


def test_a_job_that_begins_after_the_plan_has_ended_before_the_copy(home: Home) -> None:
    home.deploy()
    add_cron_job(home)
    home.cluster.simulate_pods("app=import", shutdown_delay=3)

    def before_call(method: object) -> None:
        if method is NodeMoves.measure_directory:
            start_job(home)
        if method is NodeMoves.send_directories:
            assert not [pod for pod in home.cluster.list("pods") if pod["spec"].get("nodeName")]

    home.before_call = before_call
    home.run("migrate", "--wait=0")
    home.cluster.wait_until_idle()
    assert home.cluster.list("jobs") == []


@pytest.mark.parametrize("command", ["failover", "migrate"])
def test_a_job_that_begins_during_the_copy_does_not_block_its_cron_job(home: Home, command: str) -> None:
    home.deploy()
    add_cron_job(home)
    if command == "failover":
        home.lose_node()
    home.before_call = lambda method: method is NodeMoves.receive_directories and start_job(home)
    home.run(command, "--wait=0")
    home.cluster.wait_until_idle()
    assert home.cluster.list("jobs") == []
    home.before_call = lambda _: None
    start_job(home)
    home.run(command, "--wait=0")
    assert home.running_on() == [home.new, home.new]


def test_the_removal_of_a_node_names_a_pod_that_has_started_without_its_directory(home: Home) -> None:
    home.deploy()
    home.lose_node()
    home.remove_node()
    assert home.running_on() == [home.new]
    [warning] = operations.run(home.site.layout, print, lambda api: _hold_applications(api, home.old))
    assert f"has already started on node {home.new} without {home.old}:{PATH}; " in warning


def test_the_removal_of_a_node_names_a_workload_that_it_cannot_hold(home: Home) -> None:
    home.deploy("Pod")
    home.lose_node()
    [warning] = operations.run(home.site.layout, print, lambda api: _hold_applications(api, home.old))
    assert f"cannot be held, so its pods may start without {home.old}:{PATH}; " in warning
