"""A cluster's host directories and rehearsals. Files are only ever added, so the model is a set of them.

Each file that a scheduled backup has saved must stay in some backup, until the owner gives it up.
"""

import asyncio
import tempfile
from contextlib import ExitStack, closing
from dataclasses import replace
from pathlib import Path

import msgspec
import pytest
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, precondition, rule

from contracts import storage_operations as api
from contracts.backup_manifests import MANIFESTS, BackupManifest, Manifest, ManifestVolume
from contracts.storage_operations import HostPath
from skiff.backup import activation
from skiff.health import cluster_backups
from skiff.node.membership.cluster_identity import CONFIG_MAP
from skiff.repository import ancestry, backup_deletion
from skiff.repository.repository import Backups
from skiff.repository.volume_backups import open_backups
from skiff.restore.request import RestoreOptions
from tests.unit.skiff.backup_model import commands
from tests.unit.skiff.backup_model.cluster import (
    CONTROL_PLANE,
    NODES,
    WORKERS,
    HostDirectory,
    SimulatedCluster,
    incarnation_of,
)
from tests.unit.skiff.backup_model.fakes import MemoryRestic, Storage, Time
from tests.unit.skiff.backup_model.model import DAY, MARKS, WEEK

SCHEDULE, CLAIM = "nas", "shop/db"
PLACES = [HostPath(node=node, path="/srv/photos") for node in NODES]
places, picks = st.sampled_from(PLACES), st.integers(0, 5)


class HoldMachine(RuleBasedStateMachine):
    def __init__(self) -> None:
        super().__init__()
        self.cleanup = ExitStack()
        self.time, self.storage = Time(), Storage()
        commands.isolate(self.cleanup.enter_context(pytest.MonkeyPatch.context()), self.storage, self.time)
        self.run = self.cleanup.enter_context(closing(asyncio.new_event_loop())).run_until_complete
        self.directory = Path(self.cleanup.enter_context(tempfile.TemporaryDirectory()))
        self.cluster = SimulatedCluster(self.directory / "own", self.storage, self.time)
        self.keep = 1
        #: A suspended copy, and the backup that it was restored from.
        self.rehearsal: tuple[SimulatedCluster, str] | None = None
        #: The IDs of all backups that were ever made, oldest first.
        self.made: list[str] = []
        #: The files that a backup has saved, and that the owner has not given up.
        self.promised: set[str] = set()
        #: The backups that an activated copy has left behind. They have other API objects, if not other files.
        self.abandoned: set[str] = set()
        #: The backups from before a rehearsal's own, if that expired before the activation. Only it proved that the
        #: copy's directories descend from theirs, so they may be held.
        self.unproven: set[str] = set()
        #: How many backups were made before the running cluster was activated.
        self.inherited = 0
        self.deleted: set[str] = set()

    def teardown(self) -> None:
        self.cleanup.close()

    def open(self) -> Backups:
        return self.run(open_backups(self.cluster))

    def included(self, cluster: SimulatedCluster) -> set[HostPath]:
        spec = cluster.client.objects[f"{api.SCHEDULES}/{SCHEDULE}"]["spec"]
        return set(msgspec.convert(spec, api.ScheduleSpec).hostPaths)

    def schedule(self, cluster: SimulatedCluster, included: set[HostPath]) -> None:
        location, paths = str(commands.REPOSITORIES[SCHEDULE]), tuple(sorted(included, key=str))
        spec = api.ScheduleSpec(repository=location, keep=self.keep, hostPaths=paths)
        cluster.client.put(api.SCHEDULES, api.manifest(api.ClusterBackupSchedule, spec, name=SCHEDULE))

    def read(self, backups: Backups, backup: Manifest, entry: ManifestVolume) -> frozenset[str]:
        return MemoryRestic(self.storage, backups.access(backup, entry.node)).read(entry.snapshot)[entry.name]

    def files_in(self, backups: Backups, *identifiers: str) -> set[str]:
        found = [backup for backup in backups.list() if backup.id in identifiers]
        saved = [(backup, entry) for backup in found for entry in backup.volumes if entry.snapshot]
        return {file for backup, entry in saved for file in self.read(backups, backup, entry)}

    def listed_holds(self) -> list[str]:
        """Returns the backups that the problem list tells the owner to decide about."""
        objects = msgspec.convert(self.cluster.client.items(MANIFESTS), list[BackupManifest])
        return [finding.hint.split("`")[1].split()[-1] for finding in cluster_backups.evaluate_held(objects)]

    @initialize(keep=st.sampled_from([1, 2]))
    def install(self, keep: int) -> None:
        self.keep = keep
        self.cluster.provision(CLAIM, CONTROL_PLANE)
        self.cluster.idle = {CLAIM}  # so that one snapshot has all of it
        next(iter(self.cluster.data.values())).live = frozenset({"database"})
        self.schedule(self.cluster, set())
        self.include(PLACES[1])
        self.back_up(1, True, MARKS[-1])

    @rule(count=st.sampled_from([1, 4]), fills_empty_ones=st.booleans(), mark=st.sampled_from([*MARKS, MARKS[-1]]))
    def back_up(self, count: int, fills_empty_ones: bool, mark: str) -> None:
        for _ in range(count):
            for directory in self.cluster.directories.values():
                if directory.files or fills_empty_ones:
                    directory.files |= {f"file-{self.time.advance()}"}
            for data in self.cluster.data.values():
                data.live |= {f"row-{self.time.advance()}"}
            self.time.advance(2 * WEEK + DAY)  # longer than anything is kept for a limited time
            self.run(commands.back_up(self.cluster, SCHEDULE, True, dict.fromkeys(map(str, PLACES), mark)))
            backups = self.open()
            self.made.append(backups.list()[-1].id)
            self.promised |= self.files_in(backups, self.made[-1])
            lost = self.promised - self.files_in(backups, *self.made)
            assert not lost, f"removed the last copy of {sorted(lost)}"
            self.check_listed()
            self.cluster.output.clear()

    def check_listed(self) -> None:
        backups, held = self.open(), self.listed_holds()
        newest = backups.list()[-1]
        free = [key for key in self.made[self.inherited :] if key not in held and key not in self.deleted]
        assert {backup.id for backup in backups.list()} >= set(free[-self.keep :]), "a held backup has counted"
        if any(not entry.snapshot for entry in newest.volumes):
            return  # that is a listed problem already
        current = self.files_in(backups, newest.id)
        assert self.promised - current <= self.files_in(backups, *held), "the last copy is no listed problem"
        for key in set(held) - self.abandoned - self.unproven:
            assert self.files_in(backups, key) - current, "holds a backup for nothing"

    @rule(place=places)
    def include(self, place: HostPath) -> None:
        """The kubelet creates a directory that is missing."""
        if place.node != self.cluster.lost_node:
            self.cluster.directories.setdefault(place, HostDirectory(frozenset(), self.time.advance()))
            self.schedule(self.cluster, self.included(self.cluster) | {place})

    @rule(place=places)
    def remove_path(self, place: HostPath) -> None:
        self.schedule(self.cluster, self.included(self.cluster) - {place})

    @rule(worker=st.sampled_from(WORKERS), is_replaced=st.booleans())
    def lose_node(self, worker: str, is_replaced: bool) -> None:
        """A node that was lost before is replaced by an empty one."""
        self.cluster.directories.pop(PLACES[NODES.index(worker)], None)
        self.cluster.lost_node = "" if is_replaced else worker
        for place in self.included(self.cluster):
            self.include(place)

    @rule(pick=picks, place=places)
    def restore_directory(self, pick: int, place: HostPath) -> None:
        backups = self.open()
        saved = [(backup, v) for backup in backups.list() for v in backup.volumes if v.hostPath and v.snapshot]
        if saved and place.node != self.cluster.lost_node:
            backup, entry = saved[~pick % len(saved)]
            self.include(place)
            target, files = self.cluster.directories[place], self.read(backups, backup, entry)
            replaced = target.files - files
            target.files, target.restored_from = files, entry.snapshot
            self.promised -= replaced
            self.back_up(1, False, MARKS[-1])

    @precondition(lambda self: self.listed_holds())
    @rule(pick=picks)
    def end_hold(self, pick: int) -> None:
        held, backups = self.listed_holds(), self.open()
        doomed = held[pick % len(held)]
        deletion = backup_deletion.plan(backups, "own", [doomed])
        assert any("this gives up" in note for note in deletion.notes)
        self.promised -= self.files_in(backups, doomed) - self.files_in(backups, self.made[-1])
        assert not self.run(backup_deletion.run(backups, deletion, self.cluster))
        self.deleted.add(doomed)
        assert set(self.listed_holds()) == set(held) - {doomed}

    @rule()
    def rehearse(self) -> None:
        """Restores the last backup on a spare host, which stands for all nodes."""
        backups, incarnation = self.open(), f"copy-{self.time.advance()}"
        origin, objects = commands.open_backup(self.cluster, backups, RestoreOptions(backup_id=self.made[-1]))
        backup, copy = origin.manifest, SimulatedCluster(self.directory / incarnation / "own", self.storage, self.time)
        ancestor = ancestry.Ancestor(incarnation=incarnation_of(self.cluster.layout), sequence=backup.sequence)
        settings = ancestry.with_ancestor(objects.get(CONFIG_MAP, {}).get("data", {}), ancestor)
        copy.client.objects = objects | {CONFIG_MAP: {"data": settings}}
        copy.data, copy.idle = {name: replace(data) for name, data in self.cluster.data.items()}, {CLAIM}
        for entry in filter(lambda entry: entry.hostPath, backup.volumes):
            files = self.read(backups, backup, entry) if entry.snapshot else frozenset()
            copy.directories[entry.hostPath] = HostDirectory(files, self.time.advance(), entry.snapshot)
        self.rehearsal = copy, backup.id

    @rule(count=st.sampled_from([0, 1, 4]))
    def rehearse_and_activate(self, count: int) -> None:
        self.rehearse()
        self.back_up(count, True, MARKS[-1])
        self.activate()

    @precondition(lambda self: self.rehearsal)
    @rule()
    def activate(self) -> None:
        """The owner switches the original off, and consents to whatever is asked."""
        assert self.rehearsal
        (copy, restored), self.rehearsal = self.rehearsal, None
        later = set(self.made[self.made.index(restored) + 1 :])
        existing = {backup.id for backup in self.open().list()}
        self.check_activation(copy, later & existing)
        if restored not in existing:
            self.unproven |= existing - later
        self.cluster, self.inherited = copy, len(self.made)
        self.abandoned |= later
        self.back_up(1, False, MARKS[-1])

    def check_activation(self, copy: SimulatedCluster, later: set[str]) -> None:
        named = {backup.id for backup in self.run(activation.find_newer_backups(copy)).found}
        assert later <= named, "activated an outdated copy without naming the newer backups"
        assert named <= later, "named a backup that is not newer"
