"""The events in the life of a cluster. After each, every restore and failover is planned, and judged by the model."""

import asyncio
import re
import tempfile
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path

import pytest
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule

from contracts.backup_manifests import MANIFESTS
from contracts.storage_operations import SCHEDULES, TransferSpec
from contracts.volume_records import LIVE, TRUNK
from skiff.errors import CommandError
from skiff.repository import backup_deletion
from skiff.repository.repository import Backups
from skiff.repository.volume_backups import open_backups, recorded_replica
from skiff.restore.request import RestoreOptions
from tests.unit.skiff.backup_model import commands, model
from tests.unit.skiff.backup_model.cluster import NODES, WORKERS, SimulatedCluster
from tests.unit.skiff.backup_model.commands import CRASHES, REPOSITORIES, KilledError, Plan
from tests.unit.skiff.backup_model.fakes import MemoryRestic, Storage, Time
from tests.unit.skiff.backup_model.model import DAY, MARKS, WEEK, Backup, Copy, Policy

CLAIMS = "shop/db", "shop/files"
claims, nodes, workers = st.sampled_from(CLAIMS), st.sampled_from(NODES), st.sampled_from(WORKERS)
schedules = st.sampled_from(list(REPOSITORIES))
policies = st.sampled_from([Policy(2), Policy(1), Policy(5), Policy(1, 3), Policy(2, 2, 2, 3), Policy(1, months=6)])
marks: st.SearchStrategy[dict[str, str]] = st.just({}) | st.dictionaries(claims, st.sampled_from(MARKS))
#: Picks one of a list, counted from its end.
picks = st.integers(0, 7)


@dataclass
class Schedule:
    policy: Policy
    #: The policy of its last backup, or one that was confirmed since.
    applied: Policy
    #: Replaced policies that still protect these backups, until a moment.
    grace: list[tuple[Policy, list[set[str]], int]] = field(default_factory=list)
    #: The number of backups for which an earlier policy may still apply.
    unsettled: int = 0


class BackupMachine(RuleBasedStateMachine):
    def __init__(self) -> None:
        super().__init__()
        self.cleanup = ExitStack()
        self.time, self.storage = Time(), Storage()
        commands.isolate(self.cleanup.enter_context(pytest.MonkeyPatch.context()), self.storage, self.time)
        self.run = self.cleanup.enter_context(closing(asyncio.new_event_loop())).run_until_complete
        directory = Path(self.cleanup.enter_context(tempfile.TemporaryDirectory()))
        self.cluster = SimulatedCluster(directory / "own", self.storage, self.time)
        self.neighbour = SimulatedCluster(directory / "neighbour", self.storage, self.time)
        self.schedules: dict[str, Schedule] = {}
        #: Oldest first.
        self.retained: list[Backup] = []
        self.vanished: list[Backup] = []
        #: Those of them that, at some time, neither the API nor a later backup in their repository knew of.
        self.unrecorded: set[str] = set()
        #: The snapshots that this cluster must leave alone, and those that it may leave.
        self.foreign: set[str] = set()
        self.abandoned: set[str] = set()
        #: By ID, the snapshots of lost backups, also shared ones. They may stay until the owner deletes that backup.
        self.remains: dict[str, set[str]] = {}
        #: By volume, the date at which its PVC got another.
        self.replaced: dict[str, int] = {}
        #: By schedule, those of them whose replacement one of its backups has seen.
        self.noticed: dict[str, set[str]] = defaultdict(set)
        self.last_step = -DAY
        self.has_forgeries = self.has_losses = False
        #: The replicas that the datastore did not know for a while, after its restore.
        self.forgotten_replicas: set[str] = set()

    def teardown(self) -> None:
        self.cleanup.close()

    def open(self) -> Backups:
        return self.run(open_backups(self.cluster))

    def stored_manifests(self, name: str) -> dict[str, str]:
        """Returns the snapshot of each of this cluster's backups by its ID, as `restic snapshots` shows them."""
        snapshots = self.storage.repositories[str(REPOSITORIES[name])]
        tags = ((tag, key) for key in snapshots if key not in self.foreign for tag in snapshots[key]["tags"])
        return {tag.removeprefix("backup="): key for tag, key in tags if tag.startswith("backup=")}

    @initialize(policy=policies, node=nodes)
    def install(self, policy: Policy, node: str) -> None:
        for cluster in (self.cluster, self.neighbour):
            cluster.provision(CLAIMS[0], WORKERS[0])
            cluster.provision(CLAIMS[1], node)
            for name in REPOSITORIES:
                self.run(commands.set_schedule(cluster, name, policy, is_confirmed=False))
                self.schedules[name] = Schedule(policy, policy)
        self.back_up("nas", True, {})

    # Backups and their expiry

    @rule(name=schedules, is_scheduled=st.booleans(), marks=marks)
    def back_up(
        self, name: str, is_scheduled: bool, marks: Mapping[str, str], incident: str = "", namespace: str = ""
    ) -> None:
        self.cluster.write()
        self.cluster.shared.clear()
        moment, date = self.time.advance(), self.time.now()
        snapshots, before = self.storage.ids(), self.stored_manifests(name)
        with suppress(KilledError):
            self.run(commands.back_up(self.cluster, name, is_scheduled, marks, incident, namespace))
        after = self.stored_manifests(name)
        assert len(after.keys() - before.keys()) == (incident != "before the manifest")
        for key in after.keys() - before.keys():
            copies = [
                Copy(
                    "backup", key, data.claim, volume, data.live, moment, MARKS.index(marks.get(data.claim, MARKS[-1]))
                )
                for volume, data in self.cluster.data.items()
                if data.live
            ]
            copies = [replace(copy, is_saved_state=bool(namespace)) for copy in copies]
            bound = {volume.name: claim for claim, volume in self.cluster.bound().items()}
            added = (self.storage.ids() - snapshots) | self.cluster.shared
            places = {volume: self.cluster.data[volume].node for volume in bound}
            self.retained.append(
                Backup(key, name, is_scheduled, moment, date, copies, bound, places, added, bool(namespace))
            )
            if is_scheduled:
                self.check_expiry(name, set(after), date)
                if incident not in CRASHES and moment - self.last_step > DAY:
                    self.check_bounds(name, date)
                self.time.advance(DAY)

    @rule(name=schedules, is_scheduled=st.booleans(), incident=st.sampled_from([*WORKERS, *CRASHES]))
    def back_up_with_incident(self, name: str, is_scheduled: bool, incident: str) -> None:
        self.back_up(name, is_scheduled, {}, incident)

    @rule(name=schedules, idle=st.frozensets(claims))
    def leave_idle(self, name: str, idle: Collection[str]) -> None:
        """From the second of these backups on, and until the next such event, those PVCs share their snapshots."""
        self.cluster.idle = idle
        self.follow_schedule(name, 2, 0, {})

    @rule(name=schedules, count=st.sampled_from([2, 4, 10]), pause_days=st.sampled_from([0, 5, 45]), marks=marks)
    def follow_schedule(self, name: str, count: int, pause_days: int, marks: Mapping[str, str]) -> None:
        for _ in range(count):
            self.time.advance(pause_days * DAY)
            self.back_up(name, True, marks)

    def scheduled(self, name: str) -> list[Backup]:
        return [backup for backup in self.retained if backup.is_scheduled and backup.repository == name]

    def check_expiry(self, name: str, left: set[str], date: int) -> None:
        schedule, backups = self.schedules[name], self.scheduled(name)
        if schedule.applied != schedule.policy:
            wanted = model.kept_by(schedule.policy, backups, date)
            doomed = [group for group in model.kept_by(schedule.applied, backups, date) if group not in wanted]
            schedule.grace.append((schedule.applied, doomed, backups[-1].moment + WEEK))
        schedule.applied = schedule.policy
        schedule.unsettled -= 1
        noticed, existing = self.noticed[name], backups[-1].claims.values()
        noticed |= {volume for volume in self.replaced for backup in backups if backup.claims.get(volume) in existing}
        recent = [volume for volume in noticed if 0 <= date - self.replaced[volume] < WEEK]
        reasons = {
            "the policy": model.kept_by(schedule.policy, backups, date),
            "a clock step": [{backup.id} for backup in backups if self.time.moment - self.last_step < DAY],
            "the last good copy": [kept for volume in backups[-1].claims for kept in model.last_good(volume, backups)],
            "the last good copy since a restore": [
                kept
                for volume in backups[-1].claims
                for kept in model.last_good_since_restore(volume, backups, self.cluster.history)
            ],
            "a recreated PVC": [kept for volume in recent for kept in model.last_good(volume, backups)],
            "an unconfirmed change": [
                kept
                for policy, doomed, until in schedule.grace
                if self.time.moment < until
                for kept in model.kept_by(policy, backups, date)
                if kept in doomed
            ],
        }
        for reason, groups in reasons.items():
            assert all(group & left for group in groups), f"removed what {reason} keeps: {groups}, left {left}"
        self.retained = [backup for backup in self.retained if backup.id in left or backup not in backups]

    def forget_replacements(self, removed: Backup) -> None:
        """A backup may have been its schedule's only record that its PVCs had got new volumes."""
        for backup in self.retained if removed.is_scheduled else ():
            volumes = {volume for volume, claim in backup.claims.items() if claim in removed.claims.values()}
            self.noticed[removed.repository] -= volumes - removed.claims.keys()

    def check_bounds(self, name: str, date: int) -> None:
        schedule, backups = self.schedules[name], self.scheduled(name)
        if schedule.unsettled <= 0:
            predecessors = {volume for backup in backups for volume in backup.claims} - backups[-1].claims.keys()
            restored = {volume for backup in backups for volume in backup.claims} & self.cluster.history.origins.keys()
            limit = model.most_backups(schedule.policy, backups, date, len(predecessors) + len(restored))
            assert len(backups) <= limit, "too many backups stay"
        if not self.cluster.lost_node:
            used = self.foreign.union(*(backup.snapshots for backup in self.retained))
            used = used.union(self.abandoned, *self.remains.values())
            assert self.storage.ids(str(REPOSITORIES[name])) <= used, "unused snapshots stay"

    @rule(name=schedules, policy=policies, is_confirmed=st.booleans())
    def edit_schedule(self, name: str, policy: Policy, is_confirmed: bool) -> None:
        self.run(commands.set_schedule(self.cluster, name, policy, is_confirmed))
        unconfirmed = replace(self.schedules[name], policy=policy, unsettled=9)
        self.schedules[name] = Schedule(policy, policy) if is_confirmed else unconfirmed

    @rule(name=schedules)
    def back_up_neighbour(self, name: str) -> None:
        own = self.storage.ids() - self.foreign
        self.run(commands.back_up(self.neighbour, name, True, {}))
        assert own <= self.storage.ids(), "removed another cluster's snapshots"
        self.foreign = self.storage.ids() - own

    @precondition(lambda self: self.retained)
    @rule(pick=picks)
    def delete_backup(self, pick: int) -> None:
        known = [*self.retained, *self.missed()]
        doomed, backups = known[~pick % len(known)], self.open()
        deletion = backup_deletion.plan(backups, "own", [doomed.id])
        assert not self.run(backup_deletion.run(backups, deletion, self.cluster))
        (self.retained if doomed in self.retained else self.vanished).remove(doomed)
        self.abandoned -= doomed.snapshots
        self.remains.pop(doomed.id, None)
        self.forget_replacements(doomed)

    @precondition(lambda self: self.retained)
    @rule(pick=picks)
    def lose_backup(self, pick: int) -> None:
        lost = self.retained.pop(~pick % len(self.retained))
        MemoryRestic(self.storage, REPOSITORIES[lost.repository]).forget(
            [self.stored_manifests(lost.repository)[lost.id]]
        )
        self.vanished.append(lost)
        self.remains[lost.id] = lost.snapshots
        self.has_losses = True
        self.forget_replacements(lost)
        self.abandoned |= self.storage.ids() - self.foreign.union(*(backup.snapshots for backup in self.retained))
        # Whoever can delete there can also take the record of the retention away.
        policy = self.schedules[lost.repository].policy
        self.schedules[lost.repository] = Schedule(policy, Policy(1), unsettled=9)

    @rule(name=schedules, worker=workers)
    def forge_snapshots(self, name: str, worker: str) -> None:
        """A worker imitates the backup of an earlier version, which has no manifest."""
        before = self.storage.ids()
        restic = MemoryRestic(self.storage, REPOSITORIES[name].for_worker(worker))
        self.cluster.upload(restic, worker, "", {}, lies=True, reusable={})
        self.foreign |= self.storage.ids() - before
        self.has_forgeries = True

    @rule(error=st.sampled_from([0, 400 * DAY, -400 * DAY, 20 * 3600, -3 * DAY]))
    def set_clock(self, error: int) -> None:
        if error != self.time.error:
            self.time.error = error
            self.last_step = self.time.advance()
            for schedule in self.schedules.values():
                schedule.unsettled += schedule.unsettled > 0

    # Volumes and nodes

    @rule(name=schedules, mark=st.sampled_from(MARKS))
    def replicate_and_back_up(self, name: str, mark: str) -> None:
        self.replicate()
        self.back_up(name, True, dict.fromkeys(CLAIMS, mark))

    @rule()
    def replicate(self) -> None:
        self.cluster.write()
        for volume in self.cluster.bound().values():
            if (data := self.cluster.data[volume.name]).live and data.replica_node != self.cluster.lost_node:
                self.run(self.cluster.replicate(volume))

    @rule(claim=claims, count=st.sampled_from([1, 2, 22]))
    def move(self, claim: str, count: int) -> None:
        for _ in range(count):
            if (volume := self.cluster.bound().get(claim)) and self.cluster.data[volume.name].live:
                following = (NODES * 2)[NODES.index(volume.node) + 1 :]
                node = next(node for node in following if node != self.cluster.lost_node)
                self.run(self.cluster.transfer(TransferSpec("Migrate", (volume.request(),), node)))

    @rule(claim=claims, new_node=nodes | st.none())
    def delete_or_recreate_claim(self, claim: str, new_node: str | None) -> None:
        self.cluster.write()
        if volume := self.cluster.bound().get(claim):
            self.cluster.delete(volume.name)
        if new_node and new_node != self.cluster.lost_node:
            self.replaced |= {volume.name: self.time.now()} if volume else {}
            self.cluster.provision(claim, new_node)

    @precondition(lambda self: any(data.trash for data in self.cluster.data.values()))
    @rule()
    def empty_trash(self) -> None:
        for data in self.cluster.data.values():
            data.trash = None

    @rule(worker=workers)
    def lose_or_replace_node(self, worker: str) -> None:
        self.cluster.lost_node = "" if self.cluster.lost_node else worker
        for data in self.cluster.data.values():
            if data.node == self.cluster.lost_node:
                data.live = data.trash = None
            if data.replica_node == self.cluster.lost_node:
                data.replica = None

    @precondition(lambda self: self.whole_backups())
    @rule(pick=picks)
    def restore_datastore(self, pick: int) -> None:
        """The schedules carry over. The owner keeps what the nodes have, and deletes volumes that the API lacks."""
        cluster, backup = self.cluster, self.whole_backups()[~pick % len(self.whole_backups())]
        _, objects = commands.open_backup(cluster, self.open(), RestoreOptions(backup_id=backup.id))
        carried = {path: body for path, body in cluster.client.objects.items() if path.startswith(SCHEDULES)}
        known = self.recorded_replicas()
        cluster.client.objects = objects | carried
        self.forgotten_replicas |= known - self.recorded_replicas()
        assert {volume.name: claim for claim, volume in cluster.bound().items()} == backup.claims
        for name in sorted(cluster.data.keys() - backup.claims.keys()):
            cluster.delete(name)
        for volume in cluster.bound().values():
            if (data := cluster.data[volume.name]).generation != volume.record.generation:
                self.run(cluster.transfer(TransferSpec("Select", (volume.request(copy=LIVE),), data.node)))
            elif not volume.record.replica:
                data.replica = None
        self.replaced.clear()
        self.noticed.clear()

    # Restores

    def whole_backups(self) -> list[Backup]:
        return [backup for backup in self.retained if not backup.is_saved_state]

    def last_backup_of(self, claim: str) -> Backup:
        return next(backup for backup in reversed(self.whole_backups()) if claim in backup.claims.values())

    def missed(self) -> list[Backup]:
        """Returns the vanished backups whose contents are still known."""
        return [backup for backup in self.vanished if f"{MANIFESTS}/{backup.id}" in self.cluster.client.objects]

    def excuse_unrecorded_losses(self, reported: Collection[str]) -> None:
        """If a restored datastore names such a backup again, nothing tells its loss from its expiry."""
        for lost in list(self.vanished):
            if lost not in self.missed():
                if not any(b.repository == lost.repository and b.moment > lost.moment for b in self.retained):
                    self.unrecorded.add(lost.id)
            elif lost.id in self.unrecorded and lost.id not in reported:
                self.vanished.remove(lost)

    def copies(self, claim: str) -> list[Copy]:
        found = [copy for backup in self.retained for copy in backup.copies]
        found += [replace(copy, is_lost=True) for backup in self.missed() for copy in backup.copies]
        found += [copy for data in self.cluster.data.values() for copy in (data.trash, data.replica) if copy]
        if (volume := self.cluster.bound().get(claim)) and (recorded := recorded_replica([volume])):
            data = self.cluster.data[volume.name]
            found += [] if data.replica else [replace(data.replicas[recorded.name], is_lost=True)]
        return sorted((copy for copy in found if copy.claim == claim), key=lambda copy: copy.moment)

    def is_described(self, claim: str) -> bool:
        return any(claim in backup.claims.values() for backup in self.whole_backups())

    def identify(self, plan: Plan, copies: Sequence[Copy]) -> Copy:
        chosen = plan.choice.chosen
        found = [copy for copy in copies if (copy.name, copy.volume) == (chosen.name, *chosen.volumes)]
        assert found, f"chose {chosen}, which is no copy of this PVC"
        return found[0]

    def judge(self, plan: Plan, eligible: Sequence[Copy], copies: Sequence[Copy]) -> None:
        chosen = self.identify(plan, copies)
        model.check_default(chosen, eligible)
        model.check_named(chosen, copies, [copy.name for copy in plan.choice.newer])

    def check_not_rejected(self, volume: str, chosen: Copy) -> None:
        is_rejected = chosen.volume == volume and self.cluster.history.is_rejected(chosen)
        assert not is_rejected, f"chose a rejected copy: {chosen}, after {self.cluster.history.origins.get(volume)}"

    def recorded_replicas(self) -> set[str]:
        return {replica.name for volume in self.cluster.bound().values() if (replica := recorded_replica([volume]))}

    def check_refusal(self, error: CommandError, eligible: Sequence[Copy]) -> None:
        # Until there is a manifest, nothing tells a forgery from the backup of an earlier version.
        is_unproven = self.has_forgeries and not any(copy.kind == "backup" and not copy.is_lost for copy in eligible)
        # A replica that a restored datastore does not know, or did not know during a backup, has only its date.
        recorded = self.recorded_replicas() - self.forgotten_replicas
        is_undated = self.last_step > 0 and any(c.kind == "replica" and c.name not in recorded for c in eligible)
        # A restored datastore can name a removed backup, and the record of its removal can be in one that was lost.
        vanished = set(re.findall(r"backup (\w+) (?:of \S+ \([^)]*|is missing: )it has vanished", str(error)))
        seems_lost = self.has_losses and bool(vanished - {backup.id for backup in self.missed()})
        assert is_unproven or is_undated or seems_lost or model.is_doubtful(eligible), (
            f"refused a plain choice among {eligible}: {error}"
        )

    def default_failover(self, backups: Backups, claim: str) -> Plan | None:
        if (volume := self.cluster.bound().get(claim)) is None:
            return None
        history, copies = self.cluster.history, self.copies(claim)
        defaults = history.defaults(volume.name, [copy for copy in copies if copy.kind != "trash"])
        eligible = [copy for copy in defaults if copy.volume == volume.name]
        eligible = eligible or [copy for copy in defaults if history.is_origin(volume.name, copy)]
        try:
            plan = self.run(commands.plan_failover(self.cluster, backups, volume))
        except CommandError as error:
            self.check_refusal(error, eligible)
            return None
        self.check_not_rejected(volume.name, self.identify(plan, copies))
        self.judge(plan, eligible, [copy for copy in copies if copy.kind != "trash"])
        return plan

    def default_restore(self, backups: Backups, claim: str) -> Plan | None:
        if not self.is_described(claim):
            return None
        eligible = copies = self.copies(claim)
        volume = self.cluster.bound().get(claim)
        if volume and ((data := self.cluster.data[volume.name]).live or data.trash):  # then the owner wants a backup
            eligible = [copy for copy in copies if copy.kind == "backup" or copy.volume != volume.name]
        last = self.last_backup_of(claim)
        name = volume.name if volume else next(name for name in last.claims if last.claims[name] == claim)
        eligible = self.cluster.history.defaults(name, eligible)
        # The record of a restore goes with the volume, and its disk, unless a backup has it.
        since = self.cluster.history.origins.get(name, (None, 0))[1]
        is_forgotten = not volume and not self.cluster.data[name].trash and since > last.moment
        try:
            plan = self.run(commands.plan_restore(self.cluster, backups, claim))
        except CommandError as error:
            # A node can make up a trash entry, so it counts only if the volume's known node vouches for it.
            expected = {volume.name} if volume else {v for v in last.claims if last.nodes[v] != self.cluster.lost_node}
            has_other_trash = any(copy.kind == "trash" and copy.volume not in expected for copy in copies)
            was_saved = not volume and any(copy.is_saved_state for copy in copies)
            is_unsettled = since > 0 and len({copy.volume for copy in copies}) > 1
            if not (
                has_other_trash
                or is_forgotten
                or was_saved
                or is_unsettled
                or any(backup.moment > last.moment for backup in self.missed())
            ):
                self.check_refusal(error, eligible)
            return None
        chosen = self.identify(plan, copies)
        if is_forgotten:
            assert not any(b.is_saved_state and b.moment > chosen.moment and name in b.claims for b in self.retained), (
                f"chose a rejected copy: {chosen}, from before a rollback"
            )
            return plan
        self.check_not_rejected(name, chosen)
        if chosen.volume in self.cluster.chosen:  # the owner has decided against the earlier volumes
            eligible = [copy for copy in eligible if copy.volume == chosen.volume or copy.moment > chosen.moment]
        self.judge(plan, eligible, copies)
        return plan

    @rule(claim=claims, is_failover=st.booleans(), pick=st.none() | picks)
    def bring_back(self, claim: str, is_failover: bool, pick: int | None) -> None:
        """Takes the default copy, or one that the owner picks."""
        backups, volume = self.open(), self.cluster.bound().get(claim)
        usable = [copy for copy in self.copies(claim) if not (copy.is_lost or (is_failover and copy.kind == "trash"))]
        if not (usable and (volume if is_failover else self.is_described(claim))):
            return
        if pick is None:
            plan = self.default_failover(backups, claim) if is_failover else self.default_restore(backups, claim)
            if plan is None:
                return
            wanted = self.identify(plan, usable)
        else:
            wanted = usable[~pick % len(usable)]
            if volume and is_failover:
                plan = self.run(commands.plan_failover(self.cluster, backups, volume, wanted.name))
            else:
                flags = {"backup_id": self.last_backup_of(claim).id, "copies": {claim: wanted.name}}
                plan = self.run(commands.plan_restore(self.cluster, backups, claim, **flags))
        self.execute(plan, wanted)

    @precondition(lambda self: self.retained and not self.cluster.lost_node and self.cluster.bound())
    @rule(pick=picks)
    def roll_back(self, pick: int) -> None:
        """Saves the present state, and restores a backup. If that is such a state, it undoes a rollback."""
        target = self.retained[~pick % len(self.retained)]
        self.back_up(target.repository, False, {}, namespace="shop")
        backups = self.open()
        for copy in target.copies:
            self.execute(self.run(commands.plan_restore(self.cluster, backups, copy.claim, backup_id=copy.name)), copy)

    def execute(self, plan: Plan, wanted: Copy) -> None:
        generation, branch = self.cluster.data[plan.volume].generation, self.cluster.data[plan.volume].branch
        self.run(plan.execute())
        assert self.cluster.data[plan.volume].live == wanted.content, f"restored other data than {wanted}"
        data = self.cluster.data[plan.volume]
        # It can be unknown whether a replica is the latest copy. If skiff errs, it chooses a rejected one later.
        if data.generation != generation and not (wanted.kind == "replica" and data.branch == (branch or TRUNK)):
            self.cluster.history.origins[plan.volume] = wanted, self.time.advance()
        self.replaced.pop(plan.volume, None)
        for noticed in self.noticed.values():
            noticed.discard(plan.volume)

    @invariant()
    def agrees_with_the_model(self) -> None:
        backups = self.open()
        listed = [manifest.id for manifest in backups.list() if manifest.clusterId == "own"]
        assert listed == [backup.id for backup in self.retained], "the list differs from the true backups and order"
        assert self.foreign <= self.storage.ids(), "removed snapshots that are not its own"
        self.excuse_unrecorded_losses(backups.missed("own"))
        assert {backup.id for backup in self.missed()} <= backups.missed("own").keys(), "a loss is not reported"
        for claim in CLAIMS:
            self.default_failover(backups, claim)
            self.default_restore(backups, claim)
        for copy in (copy for backup in self.retained for copy in backup.copies):
            chosen = self.run(
                commands.plan_restore(self.cluster, backups, copy.claim, backup_id=copy.name)
            ).choice.chosen
            content = self.cluster.extract(backups, chosen.name, chosen.volumes[0])
            assert content == copy.content, f"restored other data than {copy}: {content}"
        self.cluster.output.clear()
