"""A node tries a revision, and returns to its previous settings. The starts of its components are simulated."""

import asyncio
from contextlib import nullcontext
from pathlib import Path
from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace

from contracts import maintenance
from skiff.errors import CommandError
from skiff.lifecycle import reconfiguration, revision_sync, startup
from skiff.node.config import extra_flags, node_state, revisions, settings
from skiff.node.config.cluster_values import ClusterValues, Revision
from skiff.node.config.component_processes import processes
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.host import directories
from skiff.node.membership import restart_safety
from skiff.node.supervisor import launch, revision_watch, status
from skiff.pki import signed_revisions
from tests.unit.skiff.fake_secrets import FakeSecrets
from tests.unit.skiff.maintenance.fake_cluster import write_ca
from tests.unit.skiff.volumes.fake_cluster import KilledError

FIRST = Revision(number=1, values=ClusterValues())
GOOD = Revision(number=2, values=ClusterValues(history=600))
BROKEN = Revision(number=2, values=ClusterValues(extra_config={"apiserver.bind-address": "192.0.2.99"}))
BEFORE = revisions.take_unattended(ClusterSettings(node_name="a", node_ip="10.0.0.1", pods=False), FIRST)
SWITCH = reconfiguration._switch


class Node:
    def __init__(self, directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.layout = Layout.of(directory)
        self.api = FakeSecrets("a", "b")
        #: The number of the revision at each restart of the components.
        self.starts: list[int] = []
        self.loses_power = False
        self.obstacle = AsyncMock(return_value="")
        write_ca(self.layout)
        settings.save(self.layout.settings, BEFORE)
        monkeypatch.setenv("SKIFF_HOST_RECORD_DIR", str(directory / "records"))
        monkeypatch.setattr("os.fsync", lambda _: None)
        monkeypatch.setattr(launch, "supervisor_pid", lambda _: 1)
        monkeypatch.setattr(launch, "changed_components", lambda *_: [])
        monkeypatch.setattr(extra_flags, "check_extra_flags", lambda *_: None)
        monkeypatch.setattr(restart_safety, "obstacle", self.obstacle)
        monkeypatch.setattr(reconfiguration, "OTHERS_SECONDS", 0)
        monkeypatch.setattr(reconfiguration, "_switch", self._switch)
        monkeypatch.setattr(reconfiguration, "_write_objects", AsyncMock())
        monkeypatch.setattr(reconfiguration, "verify", AsyncMock())
        monkeypatch.setattr(revision_sync, "connect", lambda *_: self.api)

    async def _switch(self, node: ClusterSettings, *_: object) -> None:
        assert node.revision is not None
        settings.save(self.layout.settings, node)
        self.starts.append(node.revision.number)
        if self.loses_power and node.revision != FIRST:
            raise KilledError
        if node.revision == BROKEN:
            raise CommandError("apiserver keeps crashing")

    @property
    def saved(self) -> ClusterSettings:
        return settings.require(self.layout)

    def publish(self, revision: Revision) -> None:
        asyncio.run(signed_revisions.publish(self.api.client, revision, self.layout))

    def sync(self, retry_failed: bool = False) -> None:
        revision_sync.sync(self.layout, print, retry_failed)


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Node:
    return Node(tmp_path, monkeypatch)


def test_a_revision_is_taken_once(node: Node) -> None:
    for _ in range(2):
        reconfiguration.apply(GOOD, node.layout, print)
    assert (node.starts, node.saved.history, node.layout.previous_settings.exists()) == ([2], 600, False)


def test_a_node_that_does_not_start_goes_back(node: Node) -> None:
    with pytest.raises(CommandError, match="returned to its previous settings, because apiserver keeps crashing"):
        reconfiguration.apply(BROKEN, node.layout, print)
    assert (node.starts, node.saved, node.layout.previous_settings.exists()) == ([2, 1], BEFORE, False)


def test_a_node_that_does_not_stay_healthy_goes_back(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reconfiguration, "verify", AsyncMock(side_effect=CommandError("no Lease")))
    with pytest.raises(CommandError, match="because no Lease"):
        reconfiguration.apply(GOOD, node.layout, print)
    assert (node.starts, node.saved) == ([2, 1], BEFORE)


@pytest.mark.parametrize("is_boot", [True, False])
def test_an_interrupted_change_is_undone_but_not_other_changes(node: Node, is_boot: bool) -> None:
    node.loses_power = True
    with pytest.raises(KilledError):
        reconfiguration.apply(GOOD, node.layout, print)
    assert revision_watch.has_abandoned_trial(node.layout)
    settings.save(node.layout.settings, replace(node.saved, node_ip="10.0.0.2"))
    reconfiguration.undo_abandoned(node.layout, print, restart=not is_boot)
    assert (node.saved, node.starts) == (replace(BEFORE, node_ip="10.0.0.2"), [2] if is_boot else [2, 1])
    assert not revision_watch.has_abandoned_trial(node.layout)


@pytest.mark.parametrize("has_exited", [True, False])
@pytest.mark.parametrize(("stopped_in", "starts"), [("_wait_for_others", 0), ("verify", 1)])
def test_a_trial_does_not_start_a_node_that_systemd_stops(
    node: Node, monkeypatch: pytest.MonkeyPatch, stopped_in: str, starts: int, has_exited: bool
) -> None:
    async def stop(*_: object) -> None:
        monkeypatch.setattr(launch, "supervisor_pid", lambda _: 0 if has_exited else 1)
        monkeypatch.setattr(launch, "is_shutting_down", lambda _: not has_exited)
        if stopped_in == "verify":
            raise CommandError("apiserver did not stay ready")

    monkeypatch.setattr(reconfiguration, "_switch", SWITCH)
    monkeypatch.setattr(reconfiguration, stopped_in, stop)
    monkeypatch.setattr(directories, "prepare", lambda *_: None)
    monkeypatch.setattr(startup, "report_startup_progress", AsyncMock())
    monkeypatch.setattr(startup, "ensure_supervisor", start := AsyncMock())
    with pytest.raises(CommandError, match="previous settings again, but this node is not running"):
        reconfiguration.apply(GOOD, node.layout, print)
    assert (start.await_count, node.saved) == (starts, BEFORE)
    assert revision_watch.has_abandoned_trial(node.layout), "the next start completes it"


def test_a_running_trial_is_left_alone(node: Node) -> None:
    with reconfiguration.trial(node.layout, print):
        settings.save(node.layout.settings, revisions.take(BEFORE, GOOD))
        assert not revision_watch.has_abandoned_trial(node.layout)
        reconfiguration.undo_abandoned(node.layout, print)
        with pytest.raises(CommandError, match="trying new settings"):
            reconfiguration.check_no_trial(node.layout)
    assert node.saved.revision == GOOD


def test_nothing_restarts_while_the_others_need_this_node(node: Node) -> None:
    node.obstacle.return_value = "no other apiserver runs"
    with pytest.raises(CommandError, match="no other apiserver runs"):
        reconfiguration.apply(GOOD, node.layout, print)
    node.publish(GOOD)
    with pytest.raises(CommandError, match="has to wait"):
        node.sync()
    assert (node.starts, node.saved) == ([], replace(BEFORE, final_revision=GOOD))
    node.obstacle.return_value = ""
    node.sync()
    assert (node.saved.revision, revisions.is_final(node.saved)) == (GOOD, True)


def test_the_hardened_profile_keeps_its_check(node: Node) -> None:
    with pytest.raises(CommandError, match="no long-lived token"):
        reconfiguration.apply(Revision(number=2, values=ClusterValues(profile="hardened")), node.layout, print)
    assert not node.starts


def test_only_components_with_new_flags_restart(node: Node) -> None:
    assert len(processes(BEFORE, node.layout)) > 3
    assert reconfiguration.restarts(BEFORE, revisions.take(BEFORE, GOOD), node.layout) == ["apiserver"]


def test_a_returning_node_tries_a_revision_that_fails_only_once(node: Node) -> None:
    node.publish(BROKEN)
    with pytest.raises(CommandError, match="cannot run with revision 2"):
        node.sync()
    node.sync()
    assert (node.starts, node_state.load(node.layout).failed_revision) == ([2, 1], BROKEN.id)
    with pytest.raises(CommandError, match="cannot run with revision 2"):
        node.sync(retry_failed=True)
    node.publish(replace(GOOD, number=3))
    node.sync()
    assert (node.starts, node.saved.history) == ([2, 1, 2, 1, 3], 600)


def test_a_stop_is_not_the_revisions_failure(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    node.publish(GOOD)
    with monkeypatch.context() as stopped:

        async def stop(*_: object) -> None:
            stopped.setattr(launch, "is_shutting_down", lambda _: True)
            raise CommandError("apiserver did not stay ready")

        stopped.setattr(reconfiguration, "verify", stop)
        with pytest.raises(CommandError, match="did not stay ready"):
            node.sync()
    node.sync()
    assert node.saved.revision == GOOD


@pytest.mark.parametrize(("losses", "number"), [(1, 2), (2, 1)])
def test_a_returning_node_tries_again_after_one_power_loss(node: Node, losses: int, number: int) -> None:
    node.publish(GOOD)
    node.loses_power = True
    for _ in range(losses):
        with pytest.raises(KilledError):
            node.sync()
    node.loses_power = False
    node.sync()
    assert node.starts[-1] == number


@pytest.mark.parametrize(
    ("flag", "ready", "is_taken"),
    [
        ("apiserver.audit-policy-file", ["etcd"], True),
        ("etcd.snapshot-count", [], True),
        ("apiserver.audit-policy-file", [], False),
        ("apiserver.audit-policy-file", ["etcd", "apiserver"], False),
    ],
)
def test_a_node_that_a_flag_keeps_from_starting_takes_the_revision_without_it(
    node: Node, flag: str, ready: list[str], is_taken: bool
) -> None:
    stuck = revisions.take_unattended(BEFORE, Revision(number=2, values=ClusterValues(extra_config={flag: "x"})))
    settings.save(node.layout.settings, stuck)
    states = [
        status.ProcessStatus(name=process.name, state="ready" if process.name in ready else "waiting")
        for process in processes(stuck, node.layout)
    ]
    node.layout.run.mkdir(exist_ok=True)
    status.write_json(node.layout.status, status.ClusterStatus(supervisor_pid=1, started=0, processes=states))
    node.publish(replace(FIRST, number=3))
    with nullcontext() if is_taken else pytest.raises(CommandError, match="is not ready"):
        node.sync()
    assert node.starts == [3] * is_taken


async def test_control_plane_nodes_catch_up_one_at_a_time() -> None:
    api = FakeSecrets()
    await revision_sync.take_turn(api.client, "a", now=1000)
    with pytest.raises(CommandError, match="wait for node 'a'"):
        await revision_sync.take_turn(api.client, "b", now=1001)
    await revision_sync.take_turn(api.client, "b", now=1001 + revision_sync.TURN_SECONDS)
    api.objects[maintenance.PATH] = {"status": {"phase": "Running"}}
    with pytest.raises(CommandError, match="have to wait for what"):
        await revision_sync.take_turn(api.client, "b", now=2000)
