"""`make test SUITE=backups`: one schedule backs up all nodes, and one command restores onto any of them.

The tests share the cluster, and run in order.
"""

import json
import re
import shutil
import subprocess
from collections.abc import Iterator

import pytest

from skiff.node.config.settings import Layout
from skiff.repository import credentials
from tests.e2e.applications import deploy_movable, shell
from tests.e2e.backups import PASSWORD, listed_backups, prepare_repository, repository_flags
from tests.e2e.nodes import join, kubectl, skiff, up, volume_of
from tests.support.hosts.host import Host
from tests.support.hosts.network import lan_hosts
from tests.support.waiting import eventually

pytestmark = [pytest.mark.opt_in, pytest.mark.incremental, pytest.mark.timeout(1800)]


@pytest.fixture(scope="module")
def hosts() -> Iterator[list[Host]]:
    """The control-plane nodes a and b, the worker c, and a spare host."""
    with lan_hosts("10.89.92", "a", "b", "c", "spare") as created:
        prepare_repository(created[0], "c")
        yield created


def wait_for_backup(host: Host, node: str) -> None:
    words = "get", "clusterbackups", "-ojsonpath={.items[*].status.nodes[?(@.snapshot)].name}"
    eventually(lambda: node in kubectl(host, *words).split(), f"{node} is backed up", seconds=400, pause=3)


def test_one_key_of_config_yaml_also_covers_nodes_that_join_later(hosts: list[Host]) -> None:
    a, b, worker, _ = hosts
    a.directory.mkdir()
    key = {
        "repository": str(a.directory.with_name("repository")),
        "password-file": str(a.directory.with_name("password")),
    }
    Layout.of(a.directory).config_file.write_text(json.dumps({"backup": {**key, "keep": 5}}))
    up(a)
    wait_for_backup(a, "a")
    join(a, b, "--control-plane")
    join(a, worker)
    for node in (b, worker):
        deploy_movable(a, node)
    for node in (b, worker):
        wait_for_backup(a, node.name)
    assert subprocess.run(["grep", "-qsF", PASSWORD, *worker.directory.glob("*.json")], check=False).returncode == 1
    assert PASSWORD not in kubectl(a, "get", "clusterbackupschedules,clusterbackups,cm", "-A", "-ojson")

    skiff(b, "backup", "create")
    skiff(b, "backup", "verify")
    assert " -\n" not in skiff(a, "volumes", "status")


def test_a_change_of_the_schedule_keeps_its_other_settings_and_all_backups(hosts: list[Host]) -> None:
    a, b, _, _ = hosts
    skiff(b, "backup", "schedule", "run")
    before = listed_backups(a)
    skiff(a, "backup", "schedule", "set", "--keep-monthly=12")
    assert "24h0m0s -> 18h0m0s" in skiff(b, "backup", "schedule", "set", "--every=18h")
    assert "would undo it" in skiff(a, "backup", "schedule", "set", "--keep=30", code=1)
    assert before[0] in skiff(b, "backup", "schedule", "set", "--keep=1", code=1)
    for node in (a, b):
        stored = credentials.load(Layout.of(node.directory))["default"].spec
        assert (stored.intervalSeconds, stored.keep, stored.keepMonthly) == (18 * 3600, 5, 12)

    kubectl(a, "patch", "clusterbackupschedule/default", "--type=merge", '--patch={"spec": {"keep": 1}}')
    skiff(a, "backup", "schedule", "run")
    assert listed_backups(a)[:-1] == before
    assert "backup retention" in a.skiff("status", "--timeout=120s", check=False).stdout
    skiff(a, "backup", "schedule", "set", "--keep=5", "--verify-every=24h")
    words = (
        "get",
        "clusterbackups",
        "-lstorage.skiff.dev/automatic",
        "-ojsonpath={.items[?(@.spec.verify)].status.phase}",
    )
    eventually(lambda: kubectl(a, *words) == "Succeeded", "a scheduled verification", seconds=400, pause=3)
    assert "backup retention" not in b.skiff("status", "--timeout=120s", check=False).stdout


def test_a_pvc_is_restored_in_place_and_under_another_name(hosts: list[Host]) -> None:
    a, _, worker, _ = hosts
    shell(a, "echo later | tee /data/file", "c")
    assert "--overwrite-volumes" in skiff(a, "restore", "pvc", "c/data-app-0", code=1)
    assert shell(a, "cat /data/file", "c") == "later"
    skiff(a, "restore", "pvc", "c/data-app-0", "--overwrite-volumes")
    assert shell(a, "cat /data/file", "c") == "saved"
    assert " replaced " in skiff(worker, "volumes", "local")

    skiff(a, "restore", "pvc", "b/data-app-0", "--as=default/copy", "--to=c")
    kubectl(a, "wait", "pvc/copy", "--for=jsonpath={.status.phase}=Bound")
    copy = Layout.of(worker.directory).default_volumes / volume_of(a, "default/copy").name
    assert (copy / "file").read_text() == "saved\n"
    kubectl(a, "delete", "pvc/copy")


def test_a_namespace_returns_from_another_nodes_trash_and_as_a_copy(hosts: list[Host]) -> None:
    a = hosts[0]
    shell(a, "echo newer | tee /data/file", "b")
    skiff(a, "volumes", "migrate", "--from=b", "--to=c")
    kubectl(a, "delete", "namespace", "b")
    eventually(lambda: "b/data-app-0" not in kubectl(a, "get", "pv"), "the volume is deleted", pause=1)
    skiff(a, "restore", "namespace", "b")
    skiff(a, "restore", "namespace", "b", "--as=staging", "--to=a")
    assert [shell(a, "cat /data/file", namespace) for namespace in ("b", "staging")] == ["newer", "saved"]


def test_a_lost_worker_is_named_and_its_volumes_return_from_backups(hosts: list[Host]) -> None:
    a, _, worker, _ = hosts
    skiff(a, "backup", "schedule", "set", *repository_flags(a), "--every=12h")
    skiff(a, "backup", "create")
    assert re.search("c/data-app-0 .* consistent", skiff(a, "backup", "show"))
    skipped = skiff(a, "restore", "namespace", "c", "--as=skipped", "--skip-volume=c/data-app-0", code=3)
    assert "PVC skipped/data-app-0 is on hold" in skipped
    kubectl(a, "delete", "namespace", "skipped")
    shutil.rmtree(a.directory.with_name("repository") / "worker-c")
    assert "the repository of node c has lost data" in skiff(a, "backup", "create", code=3)
    skiff(a, "backup", "create")
    worker.lose_power()
    assert "PVC c/data-app-0 on node c is not backed up" in skiff(a, "backup", "create", code=3)
    assert "node c does not respond" in skiff(a, "status", "--timeout=120s", code=1)
    assert "skiff volumes failover c" in skiff(a, "node", "remove", "c", "--force")
    skiff(a, "volumes", "failover", "c", "--to=b", "--yes")
    assert [shell(a, "cat /data/file", namespace) for namespace in "bc"] == ["newer", "saved"]


def test_a_new_host_continues_the_schedule_only_after_one_command(hosts: list[Host]) -> None:
    a, b, _, spare = hosts
    repository = a.directory.with_name("repository")
    flags = repository_flags(a, repository)
    skiff(a, "backup", "create")
    for host in (a, b):
        host.lose_power()
    before = sorted(repository.rglob("snapshots/*"))
    assert "pass --node" in skiff(spare, "restore", "cluster", *flags, code=1)
    skiff(spare, "restore", "cluster", *flags, "--node=b")
    up(spare)
    assert shell(spare, "cat /data/file", "b") == "newer"
    assert "suspended" in skiff(spare, "backup", "create", code=1)
    assert sorted(repository.rglob("snapshots/*")) == before
    skiff(spare, "restore", "activate")
    skiff(spare, "volumes", "failover", "a", "--yes")
    assert shell(spare, "cat /data/file", "staging") == "saved"
    skiff(spare, "node", "remove", "a")
    skiff(spare, "backup", "create")
    skiff(spare, "backup", "schedule", "off")
    assert not credentials.load(Layout.of(spare.directory))
