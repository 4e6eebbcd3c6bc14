"""Plans and runs a rollback: stops the pods, saves the present state, reverts data and objects, and starts the pods.

Whatever can be checked is checked while the pods still run. A failure before the state is saved starts them again.
After that they stay stopped, since objects and data may not match, until the command has been repeated.
"""

import asyncio
import dataclasses
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import partial

import msgspec
from msgspec.structs import replace

from apimachinery import timestamps
from apimachinery.errors import tolerate
from component_base.logs import escape_control_chars
from component_base.suggested_commands import shell_command
from contracts.backup_manifests import UNCHECKED, Manifest
from contracts.rollbacks import Progress
from contracts.volumes import VOLUMES
from cri_shim.images.peer_images import SOURCE_NODE_LABELS
from diagnostics.why.objects import field
from skiff.backup import cluster_backup, host_paths, images
from skiff.backup.node_parts import serve_part
from skiff.errors import CommandError
from skiff.operations.claimed_operation import FAILURES, describe_failure
from skiff.operations.cluster import Cluster, Volume, is_ready
from skiff.operations.inventory import HOSTNAME
from skiff.repository import manifests, repository_lease
from skiff.repository.catalog import Consistency
from skiff.repository.repository import Backups
from skiff.repository.restic import RepositoryAccess, Restic
from skiff.repository.rollback_progress import describe_mismatch, progress_in
from skiff.repository.saved_objects import CLAIMS, SavedObject
from skiff.restore.files import host_directories
from skiff.restore.files.agent_service import NodeRestores
from skiff.restore.files.host_path_restore import Content
from skiff.restore.namespace import namespace_restore, restore_outcome, served_versions, widened_access, workload_state
from skiff.restore.namespace.namespace_copy import start_patch, stop_patch
from skiff.restore.pvc import claim_restore
from skiff.restore.restore_context import RestoreContext
from skiff.restore.rollback import data_plan, image_pins, node_pins, object_plan, objects, pod_quota, preflight
from skiff.restore.rollback.object_plan import JOBS, Action, Step
from skiff.restore.rollback.pod_quota import PodQuota

#: A CronJob or an operator can add objects while others are reverted.
MAX_PASSES = 4
MAX_BACKUP_WAIT_SECONDS = 3600
#: They have to fit into an annotation.
MAX_DIFFERING = 1000
_WITHOUT_SAVING = "Fix that, or pass --without-saving for a rollback that cannot be undone"


@dataclass(frozen=True, kw_only=True)
class Request:
    """`context` has the backup, with its objects in `stored_objects`, and the flags that a restore has too."""

    context: RestoreContext
    manifest: Manifest
    #: NODE:DIRECTORY.
    host_paths: Sequence[str] = ()
    is_sync_paused: bool = False
    without_saving: bool = False

    def command(self, backup: str) -> str:
        """Returns this command for another backup, or the same."""
        options = self.context.options
        flags = [f"--repository={options.repository}", "--password-file=FILE"] if options.repository else []
        flags += [f"--skip-volume={name}" for name in options.skip_volumes]
        flags += [f"--include={name}" for name in options.include]
        flags += [*(f"--host-path={name}" for name in self.host_paths), *["--sync-paused"] * self.is_sync_paused]
        return shell_command("skiff rollback -n", options.namespace, f"--backup={backup}", *flags)


def _how_to_start(step: Step) -> str:
    stopped = step.subject
    if step.action != Action.STOP or start_patch(stopped) == stop_patch(stopped):
        return ""
    patch = msgspec.json.encode(start_patch(stopped)).decode()
    return f"; `{shell_command('kubectl patch -n', stopped.namespace, stopped, '--type=merge', '-p', patch)}` starts it"


def _how_to_include(steps: Sequence[Step]) -> list[str]:
    flags = [f"--include={step.subject}" for step in steps if step.action == Action.WITHHOLD]
    if not flags:
        return []
    return [f"to take back what is left out, too, add `{shell_command('', *flags)}`, or only some of these"]


class Rollback:
    """Call `plan` first. Methods raise CommandError, OSError, StatusError or TransportError."""

    _data: data_plan.DataPlan
    _progress: Progress
    _saved: list[SavedObject]

    def __init__(self, request: Request, cluster: Cluster) -> None:
        self._request, self._cluster = request, cluster
        self._context, self._manifest = request.context, request.manifest
        self._namespace = request.context.options.namespace
        self._include = request.context.options.include
        self._quota = PodQuota(cluster, self._namespace)
        self._has_quota = False
        #: The host directories that exist now.
        self._directories_to_save: list[host_paths.Directory] = []
        self._applied: list[Step] = []
        self.lines: list[str] = []
        self.obstacles: list[str] = []

    async def plan(self) -> "Rollback":
        """Fills in `lines` and `obstacles`. Changes nothing."""
        cluster, stored = self._cluster, self._context.stored_objects
        if mismatch := describe_mismatch(stored):
            raise CommandError(f"nothing was changed: {mismatch}")
        pod_quota.show_jobs_as_before(stored, progress_in(stored))
        selected = namespace_restore.select([obj.copy() for obj in stored], self._namespace)  # they are edited below
        if field(await cluster.find(f"/api/v1/namespaces/{self._namespace}"), "status.phase") != "Active":
            command = shell_command("skiff restore namespace", self._namespace)
            raise CommandError(f"namespace {self._namespace} is gone or being deleted; `{command}` brings it back")
        self._saved, self.obstacles = await served_versions.convert(selected, self.lines.append, cluster.client)
        live = await self._read_after_deletions()
        self._check_include(live)
        await self._read_progress(live)
        self._data = data_plan.Planner(
            manifest=self._manifest,
            stored=stored,
            saved=self._saved,
            live=live,
            live_volumes=await cluster.items(VOLUMES),
            skipped=self._context.options.skip_volumes,
            confirmed=self._request.host_paths,
        ).plan()
        if self._progress.has_started:
            self.lines.append("finish the interrupted rollback, whose objects and data are back: start its pods")
            self.lines.append(
                "keep what they have written since; to restore the data once more, repeat this afterwards"
            )
            await self._check_saved_state()
            return self
        steps = object_plan.plan(self._saved, live, self._data.is_used_by, self._include)
        self.lines += [
            "stop its pods, except those without a controller",
            self._describe_saving(),
            *self._data.lines,
            *await self._check_directories(),
            *await objects.describe_cluster_scoped(cluster, self._saved, stored),
            *map(str, steps),
            *await self._check_node_pins(),
            *(f"run {image} instead of {tag}, which may be newer now" for tag, image in self._progress.images.items()),
            "start its pods",
            *_how_to_include(steps),
        ]
        for obj in objects.being_deleted(self._saved, live, self._include):
            self.obstacles.append(f"{obj} is being deleted; run this again when it is gone")
        await self._check(steps)
        return self

    @property
    def title(self) -> str:
        time = timestamps.format(self._manifest.time)
        return f"Roll namespace {self._namespace} back to backup {self._manifest.short_id} of {time}:"

    def _describe_saving(self) -> str:
        if self._progress.saved:
            unchecked = ", without checking that it can undo this" if self._request.without_saving else ""
            return f"keep the state that backup {self._progress.saved} has saved{unchecked}"
        if self._will_save:
            return "save its present state in the repository"
        return "NOT save its present state, so this cannot be undone; replaced data stay in the trash for up to a day"

    def _check_include(self, live: Sequence[SavedObject]) -> None:
        # The command that undoes a rollback repeats --include, also for objects that its own backup lacks.
        known = [obj for obj in (*self._saved, *live) if obj.namespace]
        for name in self._include:
            if not any(obj.is_named_by([name]) for obj in known):
                raise CommandError(f"--include: the namespace has no {name!r}; --dry-run lists what is left out")

    async def _read_after_deletions(self) -> list[SavedObject]:
        """Returns the live objects. An interrupted run may have been waiting for a deletion, so this one waits too."""
        live = await objects.read_live(self._cluster, self._namespace, self._saved)
        earlier, ending = progress_in(live), objects.being_deleted(self._saved, live, self._include)
        if not (ending and earlier and earlier.may_have_changed) or earlier.has_started:
            return live
        for obj in ending:
            self._cluster.report(f"waiting until {obj} is deleted")
            await objects.wait_until_deleted(self._cluster, obj, obj.body["metadata"]["uid"])
        return await objects.read_live(self._cluster, self._namespace, self._saved)

    async def _read_progress(self, live: Sequence[SavedObject]) -> None:
        own, target, earlier = self._cluster.node_name, self._manifest.id, progress_in(live)
        self._has_quota = earlier is not None
        if earlier and earlier.node != own and is_ready((await self._cluster.nodes()).get(earlier.node)):
            raise CommandError(f"a rollback of this namespace has begun on node {earlier.node}; continue it there")
        pod_quota.show_jobs_as_before(live, earlier)
        running = (obj for obj in live if obj.resource == JOBS and not workload_state.is_finished(JOBS, obj.body))
        moved = image_pins.moved_tags(self._context.stored_objects, live)
        hostnames = node_pins.choose(self._saved, live, earlier.hostnames if earlier else {})
        node_pins.pin(self._saved, hostnames)
        self._progress = Progress(
            node=own,
            target=target,
            ready=restore_outcome.expected_counts([obj for obj in live if obj.resource != "pods"]),
            images=await self._choose_images(moved, live),
            hostnames=hostnames,
            jobs=frozenset(job.body["metadata"]["uid"] for job in running if not job.body["spec"].get("suspend")),
        )
        if earlier and earlier.target == target:
            image_pins.pin(self._saved, earlier.images)
            # One that was interrupted while it waited for its pods may have been left so for weeks.
            steps = object_plan.plan(self._saved, live, lambda _: False, self._include) if earlier.has_started else []
            if object_plan.differing_versions(steps) - earlier.differing:
                self._progress = replace(self._progress, images={**earlier.images, **self._progress.images})
                which = f"the rollback that saved {earlier.saved}" if earlier.saved else "the interrupted rollback"
                self.lines.append(f"begin anew, since objects have changed after {which}")
            else:
                self._progress, moved = replace(earlier, node=own, hostnames=hostnames), {}
        elif earlier and not earlier.has_started:  # no pod has written since it saved the state
            self._progress = replace(
                self._progress,
                saved=earlier.saved,
                is_unsaved=earlier.is_unsaved,
                volumes=earlier.volumes,
                ready=earlier.ready,
            )
        image_pins.pin(self._saved, self._progress.images)
        self.lines += image_pins.describe_foreign(moved, self._progress.images)
        unconfirmed = sorted(moved.keys() - self._progress.images.keys())
        self.obstacles += [image_pins.describe_unconfirmed(tag, moved[tag]) for tag in unconfirmed]

    async def _choose_images(
        self, moved: Mapping[str, Sequence[image_pins.Report]], live: Sequence[SavedObject]
    ) -> dict[str, str]:
        labels = {name: field(node, "metadata.labels", {}) for name, node in (await self._cluster.nodes()).items()}
        trusted = {name for name in labels if not labels[name].keys().isdisjoint(SOURCE_NODE_LABELS)}
        trusted |= {node.name for node in self._manifest.nodes if not node.worker}
        volumes = [volume for volume in await self._cluster.volumes() if volume.claim.namespace == self._namespace]
        evidence = image_pins.Evidence(trusted, {v.claim.name: v.node for v in volumes if v.is_bound})
        chosen, saved = image_pins.choose(moved, self._saved, live, evidence), set[tuple[str, str]]()
        doubtful = {tag for tag, reports in moved.items() if tag not in chosen or reports[-1].is_foreign}
        for node in self._manifest.nodes if doubtful else ():
            if node.snapshot and node.name in trusted:
                try:
                    access = await asyncio.to_thread(self._context.backups.access, self._manifest, node.name)
                    restic = Restic(access, None, self._cluster.report)
                    saved |= await asyncio.to_thread(images.saved_ids, restic, node.snapshot, doubtful)
                except (CommandError, OSError) as error:
                    self.lines.append(f"warning: the saved images of node {node.name} cannot be read: {error}")
        return image_pins.choose(moved, self._saved, live, dataclasses.replace(evidence, saved_images=saved))

    async def _check_node_pins(self) -> list[str]:
        nodes, lines = await self._cluster.nodes(), []
        names = {field(node, "metadata.labels", {}).get(HOSTNAME): name for name, node in nodes.items()}
        for obj in self._saved:
            if hostname := self._progress.hostnames.get(str(obj)):
                node = names.get(hostname) or repr(hostname)
                lines.append(f"keep {obj} on node {node}, since it uses directories or addresses of that host")
                self.obstacles += data_plan.restored_elsewhere(self._data, obj, node)
        return lines

    async def _check_directories(self) -> list[str]:
        lines = []
        for entry in self._data.directories:
            request = host_directories.request_for(self._manifest, entry)
            if (
                content := await host_directories.check(replace(request, checks_space=True), self._cluster)
            ) != Content.MISSING:
                self._directories_to_save += host_paths.in_backup([entry])
            lines.append(f"restore {host_directories.describe(request, content)}")
        return lines

    async def _check(self, steps: Sequence[Step]) -> None:
        cluster = self._cluster
        ready = {name for name, node in (await cluster.nodes()).items() if is_ready(node)}
        self.obstacles += self._data.obstacles
        self.obstacles += data_plan.unstoppable_pods(self._data, self._namespace, await cluster.pods(), ready)
        self.obstacles += await objects.rejections(cluster, steps)
        for volume in await cluster.volumes():
            if volume.name in self._data.to_save and volume.node not in ready:
                self.obstacles.append(f"PVC {volume.claim} is on node {volume.node}, which is not Ready")
        deleted = [volume.source for volume in self._data.volumes if volume.target is volume.source]
        await namespace_restore.check_conflicts(deleted, cluster.client)
        for manager in await objects.managers(cluster, steps):
            if self._request.is_sync_paused:
                self.lines.append(f"warning: unless you have done so, this is undone: {manager}")
            else:
                self.obstacles.append(f"this would be undone, since {manager}, and pass --sync-paused")
        self.obstacles += await preflight.lack_of_space(cluster, self._manifest, self._data.volumes)
        await self._check_saved_state()

    async def _check_saved_state(self) -> None:
        if self._progress.saved and not self._request.without_saving:
            self.obstacles += await self._unsaved(self._progress.saved, is_fresh=False)

    async def run(self) -> list[str]:
        """Returns the problems of a rollback that has come to its end."""
        report, problems = self._cluster.report, list[str]()
        if not self._progress.has_started:
            await self._stop_and_save()
        saved = self._progress.saved
        undo = self._request.command(saved)
        try:
            if not self._progress.has_started:
                report(f"the present state is saved; `{undo}` returns to it" if saved else "the pods have stopped")
                problems += await self._restore_data()
                await self._revert_objects()
            problems += await self._start()
        except FAILURES as error:
            state = "is unfinished" if self._progress.has_started else "is unfinished, and its pods stay stopped"
            advice = f"Run the command again, or undo it with `{undo}`" if saved else "Run the command again"
            raise CommandError(f"the rollback {state}: {describe_failure(error)}\n{advice}") from error
        if saved:
            report(f"`{undo}` undoes this; that backup stays until `{shell_command('skiff backup delete', saved)}`")
        return problems

    @property
    def _will_save(self) -> bool:
        return not (self._progress.may_have_changed or self._request.without_saving)

    async def _stop_and_save(self) -> None:
        """Stops the pods only once nothing is left to wait for: it has the Lease, and the repository takes a write."""
        cluster = self._cluster

        async def check_and_stop() -> None:
            try:
                await preflight.check_writable(cluster, writer.repository)
            except (CommandError, OSError) as error:
                raise CommandError(f"the present state cannot be saved: {error}\n{_WITHOUT_SAVING}") from error
            await self._stop()

        try:
            if self._will_save:
                writer = repository_lease.new_writer(cluster, self._access)
                if not self._has_quota:  # otherwise, the running one may be that of the interrupted rollback
                    await self._wait_for_other_backups()
                await repository_lease.hold(cluster, writer, check_and_stop)
            else:
                await self._stop()
        except FAILURES as error:
            if self._progress.may_have_changed:
                raise
            if not self._has_quota:
                raise CommandError(f"nothing was changed, and no pod was stopped: {describe_failure(error)}") from error
            try:
                await self._quota.suspend(self._progress.jobs, False)
            finally:
                await self._quota.remove()
                await self._quota.start_pods()
            raise CommandError(f"nothing was changed, and the pods start again: {describe_failure(error)}") from error

    async def _stop(self) -> None:
        """Stops the pods, and saves their state unless an earlier run has, or the owner does without."""
        if not self._has_quota:
            await self._quota.create(self._progress)
            self._has_quota = True
        await self._quota.write(self._progress)
        await self._quota.stop_pods(self._progress.jobs)
        if self._progress.may_have_changed:
            return
        # Again, since a webhook may have stopped with the pods.
        if rejected := await objects.rejections(self._cluster, await self._steps()):
            raise CommandError("\n  ".join(rejected))
        if self._request.without_saving:
            await self._record(is_unsaved=True)
        else:
            volumes = (v.uid for v in await self._cluster.volumes() if v.claim.namespace == self._namespace)
            await self._record(volumes=frozenset(volumes), saved=await self._save())

    @property
    def _access(self) -> RepositoryAccess:
        return self._context.backups.repositories[self._manifest.repository].access()

    async def _wait_for_other_backups(self) -> None:
        """Waits while the pods still run. The repository takes one backup at a time, which can last for hours."""
        cluster = self._cluster
        with tolerate(404):
            for attempt in range(MAX_BACKUP_WAIT_SECONDS):
                others = await repository_lease.other_runs(cluster, self._manifest.repository)
                if not (running := [run for run in others if not (run.spec.verify or run.status.lateNodes)]):
                    return
                command = shell_command("kubectl delete clusterbackup", running[0].metadata.name)
                if not attempt:
                    cluster.report(f"waiting for a running backup; `{command}` cancels it")
                await cluster.clock.sleep(1)
            raise CommandError(f"a backup is still running; `{command}` cancels it")

    async def _record(self, **changes: object) -> None:
        await self._quota.write(replace(self._progress, **changes))
        self._progress = replace(self._progress, **changes)

    async def _save(self) -> str:
        self._cluster.report("saving the present state")
        selection = cluster_backup.Selection(self._namespace, self._data.to_save, self._directories_to_save)
        identifier, problems = await cluster_backup.save_selection(self._cluster, self._access, selection)
        if missing := await self._unsaved(identifier, is_fresh=True):
            leftover = f"what was saved stays until `{shell_command('skiff backup delete', identifier)}`"
            lines = ["the present state cannot be saved:", *missing, *problems, leftover, _WITHOUT_SAVING]
            raise CommandError("\n  ".join(lines))
        for problem in problems:
            self._cluster.report(f"warning: {problem}")
        return identifier

    async def _unsaved(self, identifier: str, is_fresh: bool) -> list[str]:
        """Reads the saved state back from the repository, and names what it lacks of the data to be overwritten."""
        accesses = [repository.access() for repository in self._context.backups.repositories.values()]
        saved = await asyncio.to_thread(Backups(accesses, self._cluster.report).find, identifier)
        await asyncio.to_thread(self._context.backups.register, saved)  # the quota may not name it yet
        if saved.namespace != self._namespace or not saved.datastore_nodes:
            return [f"backup {identifier} lacks the namespace's objects"]
        volumes = [Volume(v.target.body) for v in self._data.volumes if v.target.name in self._data.to_save]
        # A volume that the interrupted run has created had no state to save.
        volumes = [v for v in volumes if is_fresh or v.uid in self._progress.volumes]
        needed = {v.name: (f"PVC {v.claim}", self._data.to_save[v.name]) for v in volumes}
        needed |= {d.name: (str(d.location), d.excluded) for d in self._directories_to_save if is_fresh}
        held, missing = {volume.name for volume in volumes if volume.record.repair}, []
        for name, (title, excluded) in needed.items():
            entry = saved.volume(name)
            is_whole = entry and manifests.saved_data(entry).is_complete and set(entry.excluded) <= set(excluded)
            is_torn = entry and is_fresh and entry.consistency != Consistency.CONSISTENT and name not in held
            if not (entry and is_whole) or is_torn or UNCHECKED in saved.node(entry.node).defects:
                missing.append(f"backup {identifier} has no good copy of the present data of {title}")
        return missing

    async def _restore_data(self) -> list[str]:
        cluster, context = self._cluster, self._context
        context.cluster_volumes = self._data.volumes
        if self._data.volumes:
            await claim_restore.restore_exactly(context, cluster)
        for node in sorted({entry.node for entry in self._data.directories}):
            entries = sorted((e for e in self._data.directories if e.node == node), key=lambda entry: entry.label)
            requests = [host_directories.request_for(self._manifest, entry) for entry in reversed(entries)]
            await host_directories.restore(context.backups, self._manifest, node, requests, cluster)
        await self._load_images()
        return context.problems

    async def _load_images(self) -> None:
        """Loads the saved local images on the nodes that may have removed one which the pods need."""
        nodes, lacking = await self._cluster.nodes(), set()
        for pod in (obj.body for obj in self._context.stored_objects if obj.resource == "pods"):
            node = pod["spec"].get("nodeName", "")
            present = {name for image in field(nodes.get(node), "status.images", ()) for name in image.get("names", ())}
            for status in (
                *field(pod, "status.containerStatuses", ()),
                *field(pod, "status.initContainerStatuses", ()),
            ):
                if status.get("imageID", "").startswith("sha256:") and status["image"] not in present:
                    lacking.add(node)
        for node in sorted(name for name in lacking if self._manifest.node(name).snapshot):
            try:
                async with serve_part(self._cluster, self._context.backups, self._manifest, node, node) as (
                    agent,
                    access,
                ):
                    await agent.call(NodeRestores.restore_images, access, self._manifest.node(node).snapshot)
            except (CommandError, OSError) as error:
                self._cluster.report(f"warning: the local images of node {node} are not restored: {error}")

    async def _steps(self) -> list[Step]:
        live = await objects.read_live(self._cluster, self._namespace, self._saved)
        pod_quota.show_jobs_as_before(live, self._progress)
        return object_plan.plan(self._saved, live, self._data.is_used_by, self._include)

    async def _revert_objects(self) -> None:
        done: set[str] = set()
        for _ in range(MAX_PASSES):
            steps = [step for step in await self._steps() if step.is_change and step.action != Action.CREATE]
            # Admission may add fields to each update, so one that still differs is not reverted again.
            if not (steps := [step for step in steps if field(step.live, "metadata.uid") not in done]):
                break
            for step in steps:
                await objects.apply(self._cluster, step)
                self._cluster.report(f"{step.action} {step.subject}{_how_to_start(step)}")
                self._applied.append(step)
                done.add(field(step.live, "metadata.uid"))
        else:
            raise CommandError(f"something keeps creating objects, such as {steps[0].subject}; pause it")
        await objects.settle(
            self._cluster, [*self._saved, *(s.subject for s in self._applied if s.action == Action.STOP)]
        )
        if changed := await self._changed_again():
            raise CommandError(f"something has changed {changed[0]} again; pause its operator or sync")
        if failed := await self._create_missing(with_workloads=False):
            raise CommandError("\n  ".join(failed))
        if pods := list(filter(pod_quota.is_restartable, await self._cluster.pods(self._namespace))):
            raise CommandError(f"pod {pods[0]['metadata']['name']} got past the quota, and may have changed the data")
        await self._quota.suspend(self._progress.jobs - done, False)
        differing = sorted(object_plan.differing_versions(await self._steps()))[:MAX_DIFFERING]
        await self._record(has_started=True, differing=frozenset(differing))

    async def _changed_again(self) -> list[str]:
        """Names the objects whose steps an operator, a sync or a person has undone."""
        return [
            str(s.subject) for s in self._applied if object_plan.is_undone(s, await self._cluster.find(s.subject.path))
        ]

    async def _create_missing(self, with_workloads: bool) -> list[str]:
        """Workloads and custom resources come last: the former may bring pods, and the latter need webhooks."""
        skipped = self._context.options.skip_volumes
        live = await objects.read_live(self._cluster, self._namespace, self._saved)
        steps = object_plan.plan(self._saved, live, self._data.is_used_by, self._include)
        missing = [step.subject for step in steps if step.action == Action.CREATE]
        claims = [obj for obj in missing if obj.resource == CLAIMS]
        for claim in claims:
            if f"{claim.namespace}/{claim.name}" in {*skipped} - self._data.foreign_volumes.keys():
                claim.body["spec"].pop("volumeName", None)  # it gets a new, empty volume
        volumes = {claim.body["spec"].get("volumeName") for claim in claims}
        wanted = [
            obj
            for obj in self._saved
            if obj in missing or not (obj.is_restriction or obj.resource == CLAIMS)
            if obj.resource != "persistentvolumes" or obj.name in volumes
        ]
        later = [] if with_workloads else [o for o in wanted if o.needs_restrictions and o.resource != "services"]
        return await namespace_restore.create(
            [obj for obj in wanted if obj not in later],
            self._cluster.clock,
            self._cluster.report,
            self._cluster.client,
            left_out={obj.body["metadata"]["uid"] for obj in later},
            withheld=object_plan.staying_deleted(self._saved, live, self._include),
        )

    async def _start(self) -> list[str]:
        cluster = self._cluster
        cluster.report("starting the pods")
        await self._quota.start_pods()
        problems = await self._create_missing(with_workloads=True)
        expected = restore_outcome.expected_counts(self._saved)
        if (at_backup := progress_in(self._context.stored_objects)) and not at_backup.has_started:
            expected |= at_backup.ready
        seconds = 0.0 if self._context.problems else self._context.options.timeout  # a held volume starts no pods
        wait = partial(restore_outcome.wait, self._saved, expected, seconds, cluster.clock, cluster.report)
        problems += await wait(cluster.client)
        changed = await self._changed_again()
        problems += [f"something has changed {name} again; pause it, and repeat this" for name in changed]
        problems += await self._report_withheld()
        await self._quota.remove()
        return problems

    async def _report_withheld(self) -> list[str]:
        """Names what was left out. Returns a problem for each object that may still lead to the newer version."""
        problems = []
        for step in await self._steps():
            if step.action != Action.WITHHOLD:
                continue
            text = escape_control_chars(f"{step.subject} is left out: {step.reason}")
            text += f"; `{shell_command('--include', step.subject)}` takes it back"
            # Ready pods do not show whether requests reach them.
            if step.subject.resource in widened_access.ROUTING and not step.is_partial:
                problems.append(text)
            else:
                self._cluster.report(f"warning: {text}")
        return problems
