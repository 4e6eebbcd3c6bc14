"""`skiff volumes failover` and `migrate` never start a pod without its host directory, and overwrite nothing."""

import re
import time
from typing import Any

import pytest
from msgspec.structs import replace

from contracts.storage_operations import SCHEDULES, HostPath
from kubeclient.rest import MERGE_PATCH, RestClient
from skiff.backup import host_paths
from skiff.commands.node import _hold_applications
from skiff.errors import CommandError
from skiff.operations import cluster as operations
from skiff.repository.repository import Backups
from skiff.restore.files import host_directories
from skiff.restore.move.agent_service import NodeMoves
from skiff.volumes.applications import NodeContents, Workload
from tests.support.simulated_backups import obj, workload
from tests.support.simulated_moves import HOSTNAME, PATH, SAVED, Home, unschedule

pytestmark = pytest.mark.slow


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
