"""`skiff upgrade --all` after `git pull` has replaced the files of the running components."""

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest

from contracts.maintenance import MaintenanceSpec
from skiff.commands import maintenance
from skiff.errors import CommandError
from skiff.maintenance import cluster_access, submission
from skiff.maintenance.maintenance_job import Job
from skiff.maintenance.plan import Plan
from skiff.node.membership import node_versions


@pytest.fixture
def upgrade_all(fake, monkeypatch):
    """Returns a function that runs the command on node a, and returns its steps."""
    steps = []

    async def submit(plan, *_):
        assert plan.spec.nodes == tuple(plan.jobs)
        steps.append(f"submit {''.join(plan.jobs)}")

    def upgrade_this_node():
        steps.append(f"upgrade a after {len(list(fake.layout.maintenance_backups.iterdir()))} backup")

    monkeypatch.setattr("skiff.operations.cluster.run", lambda _layout, _report, work: asyncio.run(work(fake)))
    monkeypatch.setattr("skiff.node.host.preflight.require_root", Mock())
    monkeypatch.setattr("skiff.node.host.reserved_ports.reclaim", Mock())
    monkeypatch.setattr("skiff.safer_defaults.catalogue.upcoming", AsyncMock(return_value=[]))
    monkeypatch.setattr(maintenance, "require_control_plane", lambda _: (fake.layout, None))
    monkeypatch.setattr(maintenance, "follow", Mock())
    monkeypatch.setattr(cluster_access, "read_snapshot", AsyncMock(return_value=Mock(nodes={})))
    monkeypatch.setattr(cluster_access, "for_each_node", AsyncMock())
    monkeypatch.setattr(node_versions, "recorded_versions", AsyncMock(return_value={}))
    monkeypatch.setattr(submission, "submit", submit)

    def run(nodes, outdated, dry_run=False):
        plan = Plan(MaintenanceSpec("Upgrade", tuple(nodes), "2"), dict.fromkeys(nodes, Job("Upgrade", "2")))
        monkeypatch.setattr(submission, "make_plan", lambda *_: plan)
        monkeypatch.setattr(node_versions, "outdated", lambda _: outdated)
        request = MaintenanceSpec("Upgrade", ())
        maintenance.run_maintenance(fake.layout.state, request, (), dry_run, True, upgrade_this_node)
        return steps

    return run


@pytest.mark.parametrize(
    ("nodes", "outdated", "steps"),
    [
        ("bac", ["apiserver"], ["upgrade a after 1 backup", "submit bc"]),
        ("a", ["apiserver"], ["upgrade a after 1 backup"]),
        ("bc", ["apiserver"], ["submit bc"]),
        ("bac", [], ["submit bac"]),
    ],
)
def test_a_replaced_apiserver_is_upgraded_before_it_must_store_the_operation(upgrade_all, nodes, outdated, steps):
    assert upgrade_all(nodes, outdated) == steps


def test_a_dry_run_only_names_the_first_node(upgrade_all, capsys):
    assert upgrade_all("bac", ["apiserver"], dry_run=True) == []
    assert "a is first" in capsys.readouterr().out


def test_no_node_is_upgraded_without_a_backup(upgrade_all, monkeypatch):
    monkeypatch.setattr("skiff.backup.datastore.save", Mock(side_effect=OSError(28, "No space left on device")))
    with pytest.raises(CommandError, match="No space left"):
        upgrade_all("bac", ["apiserver"])
