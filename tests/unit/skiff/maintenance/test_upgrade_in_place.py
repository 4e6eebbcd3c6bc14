"""`skiff upgrade --all` on node a, after `git pull` has replaced the files of the running components."""

import asyncio
import shutil
from unittest.mock import AsyncMock, Mock

import pytest

from apimachinery.errors import StatusError
from contracts.maintenance import PATH, MaintenanceSpec
from skiff.commands import maintenance
from skiff.errors import CommandError
from skiff.maintenance import maintenance_job, submission
from skiff.maintenance.agent_service import HostFacts, NodeMaintenance
from skiff.node.membership import node_versions
from tests.unit.skiff.maintenance import objects
from tests.unit.skiff.maintenance.fake_cluster import PODS


@pytest.fixture
def upgrade_all(fake, monkeypatch):
    """Returns a function that runs the command. `fake.changed` gets the upgraded nodes."""

    fake.installed = "2"

    def inspect(_agent, _type):
        running = "2" if any(name.startswith(fake._host) for name in fake.changed) else "1"
        versions = {"installed_version": fake.installed, "running_version": running}
        return HostFacts(architecture="amd64", format=fake.format, free_bytes=10**10, **versions)

    def upgrade_by_job(*_):
        fake.changed.append(fake._host)
        return True

    fake.format = None
    monkeypatch.setattr("skiff.operations.cluster.run", lambda _layout, _report, work: asyncio.run(work(fake)))
    monkeypatch.setattr("skiff.node.host.preflight.require_root", Mock())
    monkeypatch.setattr("skiff.node.host.reserved_ports.reclaim", Mock())
    monkeypatch.setattr("skiff.safer_defaults.catalogue.upcoming", AsyncMock(return_value=[]))
    monkeypatch.setattr(maintenance, "require_control_plane", lambda _: (fake.layout, None))
    monkeypatch.setattr(maintenance, "follow", lambda *_: asyncio.run(fake.coordinate()))
    monkeypatch.setattr(maintenance_job, "_run_upgrade", upgrade_by_job)
    monkeypatch.setattr(NodeMaintenance, "inspect", inspect)
    monkeypatch.setattr(node_versions, "recorded_versions", AsyncMock(return_value=dict.fromkeys("abc", "1")))
    monkeypatch.setattr(node_versions, "outdated", lambda _: [] if fake.changed else ["apiserver"])

    def run(dry_run=False, yes=True, side_effect=lambda: None):
        def upgrade_this_node():
            assert PATH not in fake.objects
            assert list(fake.layout.maintenance_backups.glob("skiff-*.tar"))
            fake.changed.append("a, by the command")
            side_effect()

        request = MaintenanceSpec("Upgrade", (), timeoutSeconds=300)
        maintenance.run_maintenance(fake.layout.state, request, (), dry_run, yes, upgrade_this_node)

    return run


def test_a_replaced_apiserver_is_upgraded_before_it_must_store_the_operation(fake, upgrade_all):
    upgrade_all()
    assert fake.changed == ["a, by the command", "b", "c"]
    assert fake.status["message"] == "upgraded to 2: a, b, c"
    assert len(list(fake.layout.maintenance_backups.iterdir())) == 1


def test_no_other_node_follows_if_the_first_breaks_a_workload(fake, upgrade_all):
    upgrade_all(side_effect=lambda: objects.set_ready(fake.objects[f"{PODS}/web-1"], False))
    assert (fake.changed, fake.status["phase"]) == (["a, by the command"], "Failed")
    assert "stopped at node a" in fake.status["message"]


@pytest.mark.parametrize("meanwhile", ["nothing", "a reboot", "another pull"])
def test_a_retry_compares_with_the_health_before_the_first_attempt(fake, upgrade_all, meanwhile):
    def break_a_workload_and_log_out():
        objects.set_ready(fake.objects[f"{PODS}/web-1"], False)
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        upgrade_all(side_effect=break_a_workload_and_log_out)
    if meanwhile == "a reboot":
        shutil.rmtree(fake.layout.run, ignore_errors=True)
    elif meanwhile == "another pull":
        fake.installed = "3"
    upgrade_all()
    assert (set(fake.changed), fake.status["phase"]) == ({"a, by the command"}, "Failed")
    assert "web to be Ready again" in fake.status["message"]
    fake.installed = "2"
    upgrade_all()  # its user was told, and goes on
    assert fake.status["message"] == "upgraded to 2: b, c"


def test_a_retry_also_watches_the_pods_that_have_become_ready_since_the_first_attempt(fake, upgrade_all):
    objects.set_ready(fake.objects[f"{PODS}/web-1"], False)
    with pytest.raises(KeyboardInterrupt):
        upgrade_all(side_effect=Mock(side_effect=KeyboardInterrupt))
    objects.set_ready(fake.objects[f"{PODS}/web-1"], True)
    upgrade_all(side_effect=lambda: objects.set_ready(fake.objects[f"{PODS}/web-1"], False))
    assert (set(fake.changed), fake.status["phase"]) == ({"a, by the command"}, "Failed")


def test_a_damaged_record_of_the_first_attempt_is_named(fake, upgrade_all, capsys):
    with pytest.raises(KeyboardInterrupt):
        upgrade_all(side_effect=Mock(side_effect=KeyboardInterrupt))
    [file] = fake.layout.state.rglob(submission.BASELINE_FILE)
    file.write_bytes(b"\0" * 20)
    with pytest.raises(CommandError, match=f"{file} is damaged"):
        upgrade_all()
    assert fake.changed == ["a, by the command"]
    assert f"before an earlier attempt, unless you delete {file}" in capsys.readouterr().out
    file.unlink()
    upgrade_all()
    assert fake.status["phase"] == "Succeeded"


def test_no_other_node_follows_if_the_record_is_deleted_during_the_first_upgrade(fake, upgrade_all):
    with pytest.raises(CommandError, match="is gone; check that your workloads are healthy"):
        upgrade_all(side_effect=lambda: shutil.rmtree(fake.layout.maintenance_backups))
    assert (fake.changed, PATH in fake.objects) == (["a, by the command"], False)


@pytest.mark.parametrize(("package_format", "outdated"), [("deb", ["apiserver"]), (None, [])])
def test_otherwise_this_node_is_the_last(fake, upgrade_all, monkeypatch, package_format, outdated):
    fake.format = package_format
    monkeypatch.setattr(node_versions, "outdated", lambda _: outdated)
    upgrade_all()
    assert fake.changed == ["b", "c", "a"]


def test_a_dry_run_changes_nothing(fake, upgrade_all, capsys):
    upgrade_all(dry_run=True)
    plan = capsys.readouterr().out
    assert "a (control plane): upgrade to 2\n    its files were replaced" in plan
    assert "earlier attempt" not in plan
    assert fake.changed == []


def test_a_node_that_is_lost_during_the_question_stops_the_first_upgrade(fake, upgrade_all, monkeypatch):
    monkeypatch.setattr(maintenance, "_confirm", lambda: fake.back_at.update(b=float("inf")))
    with pytest.raises(CommandError, match="node b does not respond"):
        upgrade_all(yes=False)
    assert fake.changed == []


def test_no_node_is_upgraded_without_a_backup(fake, upgrade_all, monkeypatch):
    monkeypatch.setattr("skiff.backup.datastore.save", Mock(side_effect=OSError(28, "No space left on device")))
    with pytest.raises(CommandError, match="No space left"):
        upgrade_all()
    assert fake.changed == []


@pytest.mark.usefixtures("upgrade_all")
async def test_another_operation_names_the_replaced_files_as_the_cause(fake):
    fake.client.create = AsyncMock(side_effect=StatusError(500, "InternalError", "ImportError"))
    with pytest.raises(CommandError, match="run `skiff upgrade` on this node"):
        await fake.submit("Reboot")
