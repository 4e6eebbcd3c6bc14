"""`skiff volumes`: lists, undeletes, purges and relocates this node's `standard` volumes."""

import asyncio
import os
import uuid
from pathlib import Path

import click
import msgspec

from apimachinery import Obj, timestamps
from apimachinery.errors import tolerate
from apimachinery.names import dns1123_label, dns1123_subdomain
from component_base.clock import SystemClock
from component_base.safe_paths import disk_usage
from component_base.suggested_commands import shell_command
from contracts.local_path_volumes import PROVISIONER, node_affinity_for
from contracts.sized_volumes import CLASS_NAME, DRIVER, format_size
from contracts.volume_records import VolumeRecord, how_to_choose
from contracts.volumes import PROVISIONED_BY, VOLUMES, storage_bytes
from kubeclient.kubeconfig import KubeConfigError
from kubeclient.rest import MERGE_PATCH, RestClient
from kubelet.volumes import volume_copies
from kubelet.volumes.local_path_store import (
    DELETED,
    DIVERGED,
    ClaimRecord,
    LocalPathVolumeStore,
    TrashedVolume,
    is_local_path_volume,
    volume_source,
)
from kubelet.volumes.volume_copies import VolumeCopies
from skiff.backup.schedule_status import backup_lock
from skiff.commands import history_spool, volume_transfers
from skiff.commands.conventions import STATE_DIR, YES, ProgressPrinter, confirm_or_exit, fail, single_option
from skiff.commands.groups import SectionedGroup
from skiff.ctl.printing.columns import print_table
from skiff.ctl.printing.yaml_json import to_yaml
from skiff.errors import CommandError
from skiff.lifecycle import startup, teardown
from skiff.node import restrictions, workflow
from skiff.node.config import node_state, settings
from skiff.node.config.settings import Layout
from skiff.node.host import storage_checks
from skiff.node.supervisor import launch
from skiff.operations import file_move_journal, inventory
from skiff.sized_volumes import pool_file
from skiff.sized_volumes.pool import Pool, capacity_of, reserved_bytes
from skiff.volumes import volume_data

LIST_TIMEOUT_SECONDS = 10.0


@click.group(
    cls=SectionedGroup,
    sections={
        "The cluster's PVCs (on a control-plane node)": [command.name for command in volume_transfers.COMMANDS],
        "This node's disk": ("local", "undelete", "purge", "set-directory"),
    },
    commands=volume_transfers.COMMANDS,
)
def volumes() -> None:
    """Manage `standard` and `sized` volumes. Start with `skiff volumes status`."""


def _open(layout: Layout) -> LocalPathVolumeStore:
    settings.require(layout)
    file_move_journal.check_finished(layout)
    return LocalPathVolumeStore(storage_checks.volumes_directory(layout))


def _volume_states(layout: Layout) -> tuple[dict[str, str], str]:
    """Returns the states of the PersistentVolumes that this node can read, by name, and the state of all others."""
    config = settings.require(layout)

    async def read(client: RestClient) -> list[Obj]:
        async with asyncio.timeout(LIST_TIMEOUT_SECONDS):
            if config.role != "worker":
                return list((await client.get(VOLUMES))["items"])
            pods = await inventory.list_active_node_pods(config.node_name, client)
            return await inventory.bound_volumes(config, pods, client)

    try:
        known = inventory.call_api(config, layout, read)
    except (CommandError, KubeConfigError, OSError):
        return {}, "present"
    states = {}
    for volume in filter(is_local_path_volume, known):
        node = inventory.volume_node_name(volume)
        phase = volume["status"].get("phase", "Pending").lower()
        states[volume["metadata"]["name"]] = phase if node == config.node_name else f"copy; the volume is on {node}"
    return states, "present" if config.role == "worker" else "orphaned"


@volumes.command("local", short_help="List the volumes, replicas and trash on this node.")
@STATE_DIR
def list_local(state_dir: Path) -> None:
    """List the volumes on this node's disk, including deleted ones, replicas and snapshots.

    A `bound` volume belongs to its PVC, and an `orphaned` one has no PersistentVolume. `present` means that this node
    cannot tell: the apiserver is down, or this is a worker and no pod uses the volume.
    """
    layout = Layout.of(state_dir)
    local = _open(layout)
    states, default = _volume_states(layout)
    pool = Pool(local)
    entries = [(name, states.get(name, default), local.directory / name) for name in local.names()]
    entries += [(old.volume, f"{old.reason} {timestamps.format(old.time)}", old.path) for old in local.trashed()]
    for copies in volume_copies.list_all(local):
        entries += [(copies.volume, f"{c.kind} {timestamps.format(c.time)}", copies.path(c)) for c in copies.copies()]
    entries += [(s.volume, f"snapshot {timestamps.format(s.time)}", s.path) for s in pool.snapshots()]
    linked = {local.image_of(path) for _, _, path in entries}
    entries += [(path.name.partition(".")[0], "unlinked", path) for path in pool.images() if path not in linked]
    rows = [(str(local.claim(name)), state, _describe_size(local, path), str(path)) for name, state, path in entries]
    print_table([("PVC", "STATE", "SIZE", "PATH"), *rows])
    if local.has_pool():
        click.echo(f"\nThe pool can reserve {format_size(pool.available())} more, of {format_size(pool.size())}.")


def _describe_size(local: LocalPathVolumeStore, path: Path) -> str:
    image = local.image_of(path) or (path if path.is_relative_to(local.pool) else None)
    if image is None:
        return f"{disk_usage(path)[0] / 1e6:.1f} MB"
    if not os.path.exists(image):
        return "missing" if local.has_pool() else "in the pool"
    return f"{format_size(reserved_bytes(image))} of the pool"


@volumes.command(short_help="Empty this node's trash now.")
@STATE_DIR
@single_option("--snapshot", metavar="PATH", help="Instead, remove this snapshot, as one whose VolumeSnapshot is gone.")
@YES
def purge(state_dir: Path, snapshot: str | None, yes: bool) -> None:
    """Permanently remove deleted, replaced, migrated, imported and diverged volumes now."""
    local = _open(Layout.of(state_dir))
    if snapshot is not None:
        _purge_snapshot(Pool(local), snapshot, yes)
        return
    entries = local.trashed()
    for entry in entries:
        if entry.reason == DIVERGED:
            click.echo(f"{entry.path} may have writes that PVC {local.claim(entry.volume)} lacks.")
    if entries and not yes and not confirm_or_exit(f"Permanently remove {len(entries)} deleted volumes?", "--yes"):
        fail("nothing was removed")
    click.echo(f"Volumes removed: {len(local.purge(entries.__contains__))}")
    if any(local.image_of(entry.path) for entry in entries):
        reason = "a backup or transfer still reads them" if local.has_pool() else "the pool is not mounted"
        fail(f"some `sized` volumes stay, since {reason}; run this again later")


def _purge_snapshot(pool: Pool, name: str, yes: bool) -> None:
    found = [snapshot for snapshot in pool.snapshots() if name in (snapshot.name, str(snapshot.path))]
    if not found:
        fail(f"this node has no snapshot {name!r}; pass a PATH from `skiff volumes local`")
    question = f"Permanently remove the snapshot of PVC {pool.store.claim(found[0].volume)}?"
    if not yes and not confirm_or_exit(question, "--yes"):
        fail("nothing was removed")
    pool.delete_snapshot(found[0].name)
    click.echo(f"Removed {found[0].name}.")


@volumes.command(short_help="Recover a deleted volume and create its PVC.")
@click.argument("name")
@click.option("--as", "new_claim", default="", metavar="NAMESPACE/PVC", help="Name of the PVC. Default: its old name.")
@STATE_DIR
def undelete(name: str, new_claim: str, state_dir: Path) -> None:
    """Recover a deleted volume, or a directory that has no PersistentVolume, and create a PVC for it.

    NAME is a PVC or PATH from `skiff volumes local`. On a worker, this prints the objects for `kubectl apply -f -`.
    """
    layout = Layout.of(state_dir)
    local = _open(layout)
    config = settings.require(layout)
    volume, entry = _find(local, name)
    namespace, _, claim_name = (new_claim or str(local.claim(volume))).partition("/")
    if dns1123_label(namespace) or dns1123_subdomain(claim_name):
        fail("name the new PVC with --as NAMESPACE/PVC", 2)
    claim = msgspec.structs.replace(local.claim(volume), namespace=namespace, name=claim_name)
    if image := local.image_of(entry.path if entry else local.directory / volume):
        claim = _claim_of_image(claim, image)
    if entry is not None and (entry.reason != DELETED or volume in local.names()):
        volume = f"pvc-{uuid.uuid4()}"
    objects = _manifests(local.directory / volume, claim, config.node_name)
    if generation := VolumeCopies(local, volume).state().generation:
        objects[VOLUMES]["metadata"]["annotations"] |= VolumeRecord(generation).annotations()

    def recover() -> None:
        local.record_claim(volume, claim)
        if entry is not None:
            local.undelete(entry, volume)

    async def create(client: RestClient) -> None:
        live_claim = await client.find(inventory.claim_path(str(claim)))
        if live_claim and not (pending := live_claim["spec"]).get("volumeName"):
            objects[VOLUMES]["spec"] |= {
                "accessModes": pending["accessModes"],
                "capacity": {"storage": pending["resources"]["requests"]["storage"]},
                "storageClassName": pending.get("storageClassName", ""),
            }
            if image and storage_bytes(pending["resources"]["requests"]) < claim.capacity:
                objects[VOLUMES]["spec"]["capacity"] = {"storage": claim.size}
        elif live_claim and live_claim["spec"]["volumeName"] != volume:
            raise CommandError(f"PVC {claim} exists with another volume; delete it first, or pass --as")
        live = await client.find(f"{VOLUMES}/{volume}")
        if live and (
            str(ClaimRecord.from_pv(live)) != str(claim) or live["status"].get("phase") in ("Released", "Failed")
        ):
            command = shell_command("kubectl describe pv", volume)
            raise CommandError(f"PersistentVolume {volume} still exists; see `{command}`")
        if live and (node := inventory.volume_node_name(live)) != config.node_name:
            raise CommandError(f"PVC {claim} is on node {node}; {how_to_choose(str(claim))}")
        recover()
        with tolerate(409):
            await client.create("/api/v1/namespaces", restrictions.placeholder_namespace(namespace))
            click.echo(
                f"Namespace {namespace} was created with {restrictions.ENFORCE}=restricted. "
                f"`{shell_command('skiff restore namespace', namespace)}` brings back its own labels; "
                "otherwise set them with `kubectl label --overwrite`."
            )
        for collection, body in objects.items():
            if collection == VOLUMES or live_claim is None:
                with tolerate(409):
                    await client.create(collection, body)
        if live_claim:  # rejected if the PVC has got another volume meanwhile
            await client.patch(inventory.claim_path(str(claim)), {"spec": {"volumeName": volume}}, MERGE_PATCH)

    if config.role == "worker":
        recover()
        # Applying a Namespace would replace the labels of one that exists.
        click.echo(
            f"If namespace {namespace} is gone, first restore it, or create it with its labels.\n"
            f"If PVC {claim} has another volume, first delete that PVC, or run this with --as.\n"
            "Create these objects with `kubectl apply -f -`:",
            err=True,
        )
        click.echo("---\n".join(map(to_yaml, objects.values())), nl=False)
    else:
        inventory.call_api(config, layout, create)
        click.echo(f"PVC {claim} has the data in {local.directory / volume}.")


def _claim_of_image(recorded: ClaimRecord, image: Path) -> ClaimRecord:
    """Completes the record of a `sized` volume, which no pod may have used since its creation or expansion."""
    if not os.path.exists(image):
        fail(f"{image} is missing; if the node is down, run `skiff up` first")
    storage_class = recorded.storage_class if recorded.is_sized else CLASS_NAME
    return ClaimRecord(recorded.namespace, recorded.name, format_size(capacity_of(image)), storage_class, True)


def _find(local: LocalPathVolumeStore, name: str) -> tuple[str, TrashedVolume | None]:
    """Returns the volume that the user means, and its entry if it is in the trash."""

    def matches(volume: str, path: Path) -> bool:
        return name in (volume, str(local.claim(volume)), path.name, str(path))

    found: list[tuple[str, TrashedVolume | None]]
    found = [(entry.volume, entry) for entry in local.trashed() if matches(entry.volume, entry.path)]
    found = found or [(volume, None) for volume in local.names() if matches(volume, local.directory / volume)]
    if len(found) != 1:
        fail(f"{len(found)} volumes of this node match {name!r}; pass a PATH from `skiff volumes local`")
    return found[0]


def _manifests(path: Path, claim: ClaimRecord, node: str) -> dict[str, Obj]:
    """Returns a PersistentVolume and PVC that are reserved for each other, by API collection."""
    reference = {"namespace": claim.namespace, "name": claim.name}
    size = {"storage": claim.size}
    shared = {"accessModes": ["ReadWriteOnce"], "storageClassName": claim.storage_class}
    return {
        VOLUMES: {
            "apiVersion": "v1",
            "kind": "PersistentVolume",
            "metadata": {"name": path.name, "annotations": {PROVISIONED_BY: DRIVER if claim.is_sized else PROVISIONER}},
            "spec": {
                **shared,
                "capacity": size,
                "claimRef": reference,
                "persistentVolumeReclaimPolicy": "Delete",
                **volume_source(path, claim.is_sized),
                "nodeAffinity": node_affinity_for(node),
            },
        },
        f"/api/v1/namespaces/{claim.namespace}/persistentvolumeclaims": {
            "apiVersion": "v1",
            "kind": "PersistentVolumeClaim",
            "metadata": reference,
            "spec": {**shared, "resources": {"requests": size}, "volumeName": path.name},
        },
    }


@volumes.command("set-directory", short_help="Keep this node's volumes in another directory or disk.")
@click.argument("directory", type=click.Path(path_type=Path, file_okay=False))
@STATE_DIR
@YES
def set_directory(directory: Path, state_dir: Path, yes: bool) -> None:
    """Move this node's volumes to DIRECTORY, where new ones are then created. A running node is stopped meanwhile."""
    layout = Layout.of(state_dir)
    report = ProgressPrinter(SystemClock()).report
    directory = Path(os.path.abspath(directory))
    settings.require(layout)
    launch.require_this_version(layout)
    was_running = launch.supervisor_pid(layout) != 0
    if (
        was_running
        and not yes
        and not confirm_or_exit("This stops the node and its pods meanwhile. Continue?", "--yes")
    ):
        fail("nothing was moved")
    with backup_lock(layout, report), workflow.lock(layout, report):
        try:
            with history_spool.recording(layout, "Move", f"the node's volumes, to {directory}"):
                _relocate(layout, directory, report)
        except OSError as error:
            if was_running and not launch.supervisor_pid(layout):
                report(f"the move failed, so the node starts again: {error}")
                startup.start_node(settings.require(layout), layout, report)
            fail(f"the volumes stay where they were: {error}")
        report(f"the volumes are in {directory}")
        if was_running:
            startup.start_node(settings.require(layout), layout, report)


def _check_path_lengths(local: LocalPathVolumeStore, staging: Path) -> None:
    """Raises CommandError if a volume is nested too deeply to be copied to `staging`."""
    trees = [(name, local.directory / name, "shorten them") for name in local.names()]
    trees += [(entry.volume, entry.path, "run `skiff volumes purge`") for entry in local.trashed()]
    for name, path, fix in trees:
        if file_move_journal.is_too_deep(path, staging / path.relative_to(local.directory)):
            raise CommandError(
                f"nothing was moved: PVC {local.claim(name)} has paths in {path} that are too long to be copied to "
                f"another filesystem; {fix} first"
            )


def _relocate(layout: Layout, directory: Path, report: workflow.Reporter) -> None:
    def finish() -> None:
        setting = "" if directory == layout.default_volumes else str(directory)
        settings.save(layout.settings, msgspec.structs.replace(settings.require(layout), volumes_dir=setting))
        storage_checks.accept_current_storage(layout)
        file_move_journal.remove(directory / volume_data.STAGING)

    storage_checks.check_mounts(layout)
    if (interrupted := file_move_journal.pending(layout)) and interrupted.subject == str(directory):
        volume_data.check_resumable(directory, layout)
        return file_move_journal.complete(layout, interrupted, finish)
    old = _open(layout).directory
    if directory.resolve() == old.resolve():
        return None
    storage_checks.check_volumes(layout)
    volume_data.check_new_directory(old, directory, layout)
    with volume_data.staging_directory(directory, layout) as staging:
        if settings.require(layout).pool_bytes:
            pool_file.check_volumes_directory(staging)
        _check_path_lengths(LocalPathVolumeStore(old), staging)
        if node_state.has_run(layout):
            teardown.stop_node(layout, report)
        moves = volume_data.relocate(old, staging, report)
        file_move_journal.complete(
            layout,
            file_move_journal.begin(
                layout, shell_command("skiff volumes set-directory", directory), str(directory), moves
            ),
            finish,
        )
