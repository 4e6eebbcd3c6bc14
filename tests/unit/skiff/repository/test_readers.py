"""Neither expiry nor `skiff backup delete` removes a backup that is in use."""

import asyncio
import re
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import msgspec
import pytest

from apimachinery import Obj, timestamps
from apimachinery.errors import StatusError
from contracts.rollbacks import PROGRESS, ROLLBACK_QUOTA, Progress
from contracts.storage_operations import TRANSFERS, BackupSpec
from contracts.volume_restores import RESTORES
from skiff.backup import cluster_backup
from skiff.errors import CommandError
from skiff.lifecycle import teardown
from skiff.operations import inventory
from skiff.repository import readers, repository_writer
from skiff.repository.repository import Backups
from skiff.repository.saved_objects import VOLUMES, SavedObject
from skiff.restore.namespace import namespace_restore
from tests.support.waiting import eventually
from tests.unit.skiff.backup.fakes import FakeNode


class Site(FakeNode):
    """Keeps one backup, and has the backup `first`. Readers are as if on another node: no file lock protects them."""

    def __init__(self, directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        super().__init__(directory, monkeypatch)
        monkeypatch.setattr(repository_writer, "prune_lock", lambda *_, **__: nullcontext())
        self.set_schedule(keep=1)
        self.back_up()
        [self.first] = self.backups
        self.forget = self.restic.forget = Mock(wraps=self.restic.forget)
        self.reports: list[str] = []
        self.commands: list[Backups] = []

    @property
    def leases(self) -> list[Obj]:
        return [lease for lease in self.api.objects["leases"] if re.match("skiff-backup-re", lease["metadata"]["name"])]

    def open(self) -> Backups:
        """Returns the backups of a command that has listed them."""
        backups = Backups([self.access], print)
        backups.registration = readers.Registration(self.layout, "a restore", self.reports.append)
        backups.list()
        self.commands.append(backups)
        return backups

    def add_lease(self, prefix: str, age: float, **annotations: str) -> None:
        """Adds what a process has left that was killed `age` seconds ago."""
        annotations = {readers.BACKUP: self.first.id, readers.REPOSITORY: self.first.repository} | annotations
        spec = {"holderIdentity": "a restore", "renewTime": timestamps.format_micro(time.time() - age)}
        self.api.add(readers.LEASES, {"metadata": {"name": f"{prefix}1", "annotations": annotations}, "spec": spec})

    def add_quota(self, text: str, **metadata: str) -> None:
        named = {"name": ROLLBACK_QUOTA, "namespace": "shop", "annotations": {PROGRESS: text}}
        self.api.add("/api/v1/resourcequotas", {"metadata": named | metadata})

    def check_kept(self, reason: str) -> None:
        self.back_up()
        assert reason in self.skiff(f"backup delete {self.first.id} --yes", 1)
        assert reason in self.skiff("backup list")
        self.back_up()
        assert self.backups[:-1] == [self.first]
        assert self.restic.is_complete(self.first.snapshots("a"))

    def check_expires(self) -> None:
        self.back_up()
        assert self.first not in self.backups
        assert self.forget.call_args.kwargs == {"prune": True}


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Site]:
    site = Site(tmp_path, monkeypatch)
    yield site
    for backups in site.commands:
        backups.unregister()


def before(owner: Any, name: str, action: Callable[[], object], monkeypatch: pytest.MonkeyPatch) -> None:
    original = getattr(owner, name)

    def wrapper(*arguments: object, **keywords: object) -> object:
        action()
        return original(*arguments, **keywords)

    monkeypatch.setattr(owner, name, wrapper)


def test_a_backup_stays_and_nothing_is_pruned_while_it_is_read(site: Site) -> None:
    backups = site.open()
    backups.access(site.first, "a")
    site.check_kept("a restore on node a")
    assert [call.kwargs for call in site.forget.call_args_list] == [{"prune": False}]
    assert site.warnings() == []
    backups.unregister()
    site.check_expires()
    assert site.leases == []


@pytest.mark.slow
@pytest.mark.parametrize("phase", [None, "Pending", "Running"])
@pytest.mark.parametrize("collection", [RESTORES, TRANSFERS])
def test_an_unfinished_operation_keeps_its_backup(site: Site, collection: str, phase: str | None) -> None:
    spec = {"backup": site.first.id} if collection == RESTORES else {"volumes": [{"snapshot": site.first.id[:8]}, {}]}
    operation = site.api.add(collection, {"metadata": {"name": "r"}, "spec": spec, "status": {"phase": phase}})
    site.check_kept(f"`kubectl delete {Path(collection).name[:-1]} r`")
    assert site.forget.call_args.kwargs == {"prune": phase != "Running"}
    operation["status"]["phase"] = "Failed"
    site.check_expires()


@pytest.mark.parametrize("role", ["target", "saved"])
def test_an_interrupted_rollback_keeps_both_its_backups(site: Site, role: str) -> None:
    progress = msgspec.structs.replace(Progress(node="b", target="other"), **{role: site.first.id})
    site.add_quota(msgspec.json.encode(progress).decode())
    site.check_kept(f"`kubectl delete resourcequota -n shop {ROLLBACK_QUOTA}`")
    assert site.warnings() == ["backup retention"]
    site.api.objects["resourcequotas"][0]["metadata"]["deletionTimestamp"] = "2027-01-01T00:00:00Z"
    site.check_expires()


def test_forged_registrations_keep_nothing(site: Site) -> None:
    for text in ("damaged", '{"node": "a", "target": ""}', f'{{"node": "a", "target": "{site.first.id[:8]}"}}'):
        site.add_quota(text)
    site.api.add(readers.LEASES, {"metadata": {"name": f"{readers.READER}empty"}})
    site.api.add(RESTORES, {"spec": {"backup": site.first.id[0]}, "metadata": {}})
    site.check_expires()


@pytest.mark.parametrize("age", [3600, -3600])
def test_a_stale_registration_is_shown_until_the_owner_ends_it(site: Site, age: float) -> None:
    site.add_lease(readers.READER, age)
    site.check_kept("a restore, stale for")
    assert site.forget.call_args.kwargs == {"prune": True}
    [finding] = [finding for finding in site.findings() if not finding.is_note]
    [name] = re.findall("`kubectl delete lease -n kube-system (.*)`", finding.detail)
    asyncio.run(site.api.delete(f"{readers.LEASES}/{name}"))
    site.check_expires()


def test_an_abandoned_registration_ends_by_itself(site: Site) -> None:
    for prefix in (readers.READER, readers.REMOVER):
        site.add_lease(prefix, readers.ABANDONED_SECONDS)
    site.check_expires()
    assert site.leases == []


def test_a_running_reader_does_not_become_stale(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(readers, "RENEW_SECONDS", 0.01)
    site.open().access(site.first, "a")
    site.leases[0]["spec"]["renewTime"] = timestamps.format_micro(time.time() - 3600)
    eventually(lambda: asyncio.run(readers.find_all(site.cluster.client))[0].is_active, "it is renewed")


def test_a_failed_renewal_is_repeated(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    patch = AsyncMock(side_effect=StatusError(404, "NotFound", "the owner has deleted it"))
    monkeypatch.setattr(readers, "RENEW_SECONDS", 0.01)
    monkeypatch.setattr(site.api, "patch", patch)
    site.open().access(site.first, "a")
    eventually(lambda: patch.await_count > 1, "another renewal", 5)


def test_the_reader_of_another_repository_delays_no_prune(site: Site) -> None:
    site.add_lease(readers.READER, 0, **{readers.BACKUP: "other", readers.REPOSITORY: "/offsite"})
    site.check_expires()


def test_a_reader_that_names_the_repository_differently_does(site: Site) -> None:
    site.add_lease(readers.READER, 0, **{readers.REPOSITORY: "/another/mount"})
    site.check_kept("a restore")
    assert site.forget.call_args.kwargs == {"prune": False}


@pytest.mark.parametrize("remover", ["expiry", "delete"])
def test_a_reader_that_begins_just_before_the_removal_is_seen(
    site: Site, monkeypatch: pytest.MonkeyPatch, remover: str
) -> None:
    before(readers, "announce_removal", lambda: site.open().access(site.first, "a"), monkeypatch)
    if remover == "expiry":
        site.back_up()
    else:
        assert "is needed by a restore" in site.skiff(f"backup delete {site.first.id} --yes", 1)
    assert site.backups[0] == site.first


@pytest.mark.parametrize("is_legacy", [False, True])
def test_a_reader_that_begins_during_the_removal_waits_and_reads_nothing(
    site: Site, monkeypatch: pytest.MonkeyPatch, is_legacy: bool
) -> None:
    monkeypatch.setattr(readers, "POLL_SECONDS", 0.01)
    if is_legacy:
        site.write_part()
        site.restic.listing[-1]["tags"] = [t for t in site.restic.listing[-1]["tags"] if not t.startswith("skiff-run")]
    backups, doomed, reads = site.open(), site.backups[0], []
    assert doomed.is_legacy == is_legacy

    def begin_to_read() -> None:
        reads.append(thread.submit(backups.access, doomed, "a"))
        eventually(lambda: site.reports or reads[0].done(), "it has registered")

    with ThreadPoolExecutor(1) as thread:
        before(site.restic, "forget", begin_to_read, monkeypatch)
        site.skiff(f"backup delete {doomed.id} --yes")
    with pytest.raises(CommandError, match="has just been removed"):
        reads[0].result()


@pytest.mark.parametrize(("age", "location"), [(readers.STALE_SECONDS, "rest:repository"), (0, "/offsite")])
def test_a_killed_or_unrelated_removal_delays_no_reader(site: Site, age: float, location: str) -> None:
    site.add_lease(readers.REMOVER, age, **{readers.REPOSITORY: location})
    backups = site.open()
    backups.registration = readers.Registration(site.layout, "a restore", pytest.fail)
    backups.access(site.first, "a")


@pytest.mark.parametrize("location", ["rest:repository", "rest:repository/"])
def test_a_reader_waits_for_a_removal_under_any_spelling_until_it_is_cancelled(site: Site, location: str) -> None:
    site.add_lease(readers.REMOVER, 0, **{readers.REPOSITORY: location})
    backups = site.open()
    (thread := threading.Thread(target=backups.register, args=[site.first], daemon=True)).start()
    eventually(lambda: site.reports, "it waits")
    backups.unregister()
    eventually(lambda: not thread.is_alive(), "it ends", seconds=5)
    assert len(site.leases) == 1


@pytest.mark.parametrize("collection", [readers.LEASES, "/api/v1/resourcequotas", RESTORES, TRANSFERS])
def test_nothing_is_removed_unless_all_readers_are_known(
    site: Site, monkeypatch: pytest.MonkeyPatch, collection: str
) -> None:
    async def get(path: str, query: object = None) -> Obj:
        if path == collection:
            raise StatusError(403, "Forbidden", "denied")
        return await original(path, query)

    def call_api(_config: object, _layout: object, request: Callable[[Any], Any]) -> object:
        try:
            return asyncio.run(request(site.api))
        except StatusError as error:
            raise CommandError(error.message) from error

    original = site.api.get
    monkeypatch.setattr(site.api, "get", get)
    monkeypatch.setattr(inventory, "call_api", call_api)
    site.back_up()
    site.skiff(f"backup delete {site.first.id} --yes", 1)
    assert (len(site.backups), site.forget.called, site.leases) == (2, False, [])
    assert "it is unknown which backups are in use" in site.runs[-1].status.warnings[0]


def test_a_backup_can_be_read_without_the_api(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("skiff.commands.backup_files.Restic", lambda *_, **__: site.restic)
    monkeypatch.setattr(inventory, "call_api", Mock(side_effect=TimeoutError))
    output = site.skiff("backup files shop/data")
    assert "another node could remove" in output
    assert output.split()[-1] == "file"


@pytest.mark.parametrize(
    "command",
    [
        "backup files shop/data",
        "backup extract shop/data / -",
        "backup verify",
        "restore volumes --overwrite-volumes",
        "restore namespace shop --overwrite-volumes",
        "scheduled verification",
    ],
)
def test_each_command_is_registered_while_it_reads(site: Site, monkeypatch: pytest.MonkeyPatch, command: str) -> None:
    def read_objects(*_: object) -> list[SavedObject]:
        namespace = {"apiVersion": "v1", "metadata": {"name": "shop"}}
        return [SavedObject("namespaces", namespace), SavedObject(VOLUMES, site.volumes[0])]

    def note_registered() -> None:
        seen.append([lease["metadata"]["annotations"][readers.BACKUP] for lease in site.leases])

    seen: list[list[str]] = []
    monkeypatch.setattr("skiff.commands.backup_files.Restic", lambda *_, **__: site.restic)
    monkeypatch.setattr(namespace_restore, "read", read_objects)
    monkeypatch.setattr(namespace_restore, "select", read_objects)
    monkeypatch.setattr(namespace_restore, "check_conflicts", AsyncMock())
    monkeypatch.setattr(namespace_restore, "create", AsyncMock(return_value=[]))
    monkeypatch.setattr("skiff.node.config.node_state.has_run", lambda _: True)
    monkeypatch.setattr(teardown, "stop_node", lambda *_: monkeypatch.setattr(site.api, "delete", AsyncMock()))
    for method in ("restore_readable", "write_output"):
        before(site.restic, method, note_registered, monkeypatch)
    if command == "scheduled verification":
        asyncio.run(cluster_backup.start(site.cluster, BackupSpec(verify=True)))
    else:
        site.skiff(command)
    assert seen
    assert all(identifiers == [site.first.id] for identifiers in seen)
    assert site.leases == []
