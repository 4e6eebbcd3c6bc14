"""The cluster's backup schedule. The API has where and how often; each node's file has its credentials."""

from functools import partial
from pathlib import Path

import msgspec
from msgspec.structs import replace

from component_base.clock import SystemClock
from contracts import storage_operations as api
from contracts.incarnation import RESUME_COMMAND
from contracts.storage_operations import ClusterBackupSchedule, ScheduleSpec
from kubeclient.rest import RestClient
from skiff.backup import attempts, catalog, inventory, repository_check, schedules, suspension, worker_passwords
from skiff.backup.restic import Restic
from skiff.backup.schedules import RepositorySchedule
from skiff.errors import CommandError
from skiff.node.config import settings
from skiff.node.config.settings import Layout
from skiff.node.host import storage_checks
from skiff.node.workflow import Reporter

PATH = f"{api.SCHEDULES}/{api.SCHEDULE_NAME}"
HINT = "run `skiff backup --repository LOCATION --password-file FILE --every 24h` on a control-plane node"


async def read(client: RestClient) -> ScheduleSpec | None:
    body = await client.find(PATH)
    return msgspec.convert(body["spec"], ScheduleSpec) if body else None


def for_node(spec: ScheduleSpec, stored: RepositorySchedule) -> RepositorySchedule:
    """Returns the cluster's schedule with the credentials that this node has stored."""
    return RepositorySchedule(
        access=stored.access,
        every_seconds=spec.intervalSeconds,
        revision=max(1, stored.revision),
        share_storage_credentials=spec.shareStorageCredentials,
        keep=spec.keep,
        keep_daily=spec.keepDaily,
        keep_weekly=spec.keepWeekly,
        keep_monthly=spec.keepMonthly,
    )


def store(layout: Layout, planned: RepositorySchedule, is_own: bool, report: Reporter) -> None:
    """Opens or creates the repository, and schedules this node or the cluster. Raises CommandError, OSError."""
    config, access = settings.require(layout), planned.access
    worker_passwords.check_owner(access.password, config.role, config.node_name)
    check_location(layout, access.location)
    with schedules.backup_lock(layout, report):
        if suspension.is_suspended(config, layout):
            raise CommandError(f"this cluster is a restored copy; run {RESUME_COMMAND} before you schedule backups")
        if is_own:
            check_password_is_spare(layout, replacement=str(access))
        restic = Restic(access, layout.backup_cache / "restic", report)
        snapshots = repository_check.open_repository(layout, restic, create=True)
        worker_passwords.check_contents(access.password, catalog.parse(snapshots))
        if is_own:
            schedules.save(layout, replace(planned, is_chosen=True))
        else:
            inventory.call_api(config, layout, partial(_publish, layout, planned))
        attempts.forget(layout, "repository")


def check_password_is_spare(layout: Layout, replacement: str = "") -> None:
    """Raises CommandError if the cluster's schedule needs this node's credentials, of which a node has only one set.

    `replacement` is the repository whose credentials it would have instead.
    """
    config = settings.require(layout)
    try:
        stored = schedules.load(layout)
    except CommandError:  # a damaged schedule can always be replaced
        return
    if config.role == "worker" or stored is None or str(stored.access) == replacement:
        return

    async def is_needed(client: RestClient) -> bool:
        spec = await read(client)
        if spec is None or spec.suspend or spec.repository != str(stored.access):
            return False
        nodes = await client.get("/api/v1/nodes", {"labelSelector": "node-role.kubernetes.io/control-plane"})
        return all(node["metadata"]["name"] == config.node_name for node in nodes["items"])

    if inventory.call_api(config, layout, is_needed):
        raise CommandError(
            f"--this-node: the cluster's backups to {stored.access} would stop, since no other control-plane node has "
            "their password; without --this-node, this changes the cluster's schedule, or ends it with `--every never`"
        )


def check_location(layout: Layout, location: str) -> None:
    if Path(location).is_relative_to(storage_checks.volumes_directory(layout)):
        raise CommandError("--repository: it must not be inside the volumes directory")


async def _publish(layout: Layout, planned: RepositorySchedule, client: RestClient) -> None:
    current = await client.find(PATH)
    earlier = current["spec"].get("credentialsRevision", 0) if current else 0
    planned = replace(planned, revision=planned.revision or max(earlier + 1, int(SystemClock().now() * 1000)))
    spec = ScheduleSpec(
        repository=str(planned.access),
        intervalSeconds=int(planned.every_seconds),
        credentialsRevision=planned.revision,
        shareStorageCredentials=planned.share_storage_credentials,
        keep=planned.keep,
        keepDaily=planned.keep_daily,
        keepWeekly=planned.keep_weekly,
        keepMonthly=planned.keep_monthly,
    )
    body = api.manifest(ClusterBackupSchedule, spec, name=api.SCHEDULE_NAME)
    if current is None:
        await client.create(api.SCHEDULES, body)
    else:
        await client.replace(PATH, current | {"spec": body["spec"]})
    schedules.save(layout, planned)


async def carry_over(layout: Layout, report: Reporter, client: RestClient) -> None:
    """Publishes this control-plane node's schedule if an earlier version wrote it, or a restore has lost it.

    Nodes that are upgraded later keep theirs as their own, since their passwords and credentials may differ.
    """
    stored = schedules.load(layout)
    if stored is None or stored.is_chosen or stored.revision == schedules.RESTORED_REVISION:
        return
    spec = await read(client)
    if spec is None or stored.revision > spec.credentialsRevision:
        await _publish(layout, stored, client)
        report(f"all nodes are backed up to {stored.access}")
