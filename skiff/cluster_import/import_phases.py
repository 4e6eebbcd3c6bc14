"""The phases of `skiff import`.

The cluster is built and verified in a staging directory, and only then moved into place. Its setting `import_pending`
keeps everything but etcd and the apiserver from starting, until `activate` clears it.
"""

import os
import tempfile
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

import msgspec

from apiserver.encryption.offline import OfflineCodec
from component_base.clock import SystemClock
from component_base.durability import write_private
from etcd_raft.entry import write_snapshot
from skiff.backup import datastore
from skiff.cluster_import import activation, objects, planner, source_cluster, source_files, verification, volumes
from skiff.cluster_import.objects import ImportPlan
from skiff.cluster_import.report import ImportReport
from skiff.errors import CommandError
from skiff.lifecycle import startup
from skiff.node import workflow
from skiff.node.config import node_state, settings
from skiff.node.config.settings import DELETE_HINT, ENCRYPTION, ClusterSettings, Layout
from skiff.node.host import (
    cidr_conflicts,
    created_resources,
    directories,
    node_file_removal,
    node_ip,
    storage_checks,
)
from skiff.node.supervisor import launch
from skiff.node.workflow import Phase, Reporter
from skiff.operations import file_move_journal, inventory
from skiff.operations.file_move_journal import IMPORT_STAGING, FileMoveJournal
from skiff.pki import certificates
from skiff.restore.node import node_restore
from skiff.volumes import volume_data

COMMAND = "skiff import"
MAX_PROBLEMS_SHOWN = 20


@dataclass(kw_only=True)
class ImportContext:
    """The flags of `skiff import`, and the results of earlier phases."""

    file: Path
    layout: Layout
    encryption_config: Path | None
    #: Fields of ClusterSettings from flags, which take precedence over the source's.
    overrides: Mapping[str, Any]
    #: Shows the report before anything is imported. It may exit the command.
    review: Callable[[ImportReport], None]
    report: Reporter
    staging: Path = field(init=False)
    plan: ImportPlan = field(init=False)
    node: ClusterSettings = field(init=False)
    summary: ImportReport = field(init=False)

    @property
    def staged(self) -> Layout:
        return Layout.of(self.staging / "state")

    @property
    def snapshot(self) -> Path:
        return self.staged.state / "snapshot.db"


def dry_run(context: ImportContext) -> None:
    """Reads the source and shows the report. Raises CommandError."""
    with tempfile.TemporaryDirectory(prefix="skiff-import-") as directory:
        context.staging = Path(directory)
        workflow.run(PLAN, context)


def run(context: ImportContext) -> None:
    """Creates the cluster without starting it. The caller holds the command lock. Raises CommandError, OSError."""
    layout = context.layout
    directories.check_path(layout)
    storage_checks.check_mounts(layout)
    had_node = node_state.load(layout).stage != "new" or created_resources.names(layout, created_resources.NODE)
    if had_node or node_restore.replaces_data(layout):
        current = node_restore.current_settings(layout)
        is_pending = current is not None and current.import_pending
        alternative = "start it with only `skiff import --source-stopped`" if is_pending else "use another host"
        raise CommandError(
            f"{layout.state} already has a cluster, and an import never overwrites one; "
            f"{alternative}. To replace it, first check the file with --dry-run and back up this cluster; "
            f"then run {DELETE_HINT} and import again"
        )
    node_file_removal.record_preexisting(layout)
    with node_restore.staging_directory(layout) as staging:
        context.staging = staging / IMPORT_STAGING
        context.staging.mkdir()
        workflow.run([*PLAN, *BUILD], context)


def complete_interrupted(layout: Layout, report: Reporter) -> str:
    """Completes an import that was interrupted while moving its verified files. Returns its source file, or ""."""
    journal = file_move_journal.pending(layout)
    if journal is None:
        return ""
    if journal.command != COMMAND:
        file_move_journal.check_finished(layout)
    storage_checks.check_not_deleting(layout)
    report(f"completing the interrupted import of {journal.subject}")
    _complete(layout, journal)
    return journal.subject


def activate(layout: Layout, accept_missing_data: bool, report: Reporter) -> None:
    """Allows controllers and pods from the next start on. Raises CommandError if a check fails."""
    node = settings.load(layout.settings)
    if node is None or not (node.import_pending or layout.import_report.exists()):
        raise CommandError(f"there is no imported cluster in {layout.state}; run `skiff import FILE` first")
    if not node.import_pending:
        return
    if layout.import_report.exists():  # backups do not include it
        activation.check_source_stopped(
            msgspec.json.decode(layout.import_report.read_bytes(), type=ImportReport).source
        )
    activation.check_pod_cidr(node)
    launch.require_this_version(layout)
    # This start also writes the bootstrap objects, which imported webhooks would deny until their pods run.
    node = node_ip.select(node, "")
    startup.start_node(msgspec.structs.replace(node, server=node.url(node.ports.apiserver)), layout, report)
    if not accept_missing_data:
        check = partial(activation.check_data, node.node_name, storage_checks.volumes_directory(layout))
        inventory.call_api(node, layout, check)
    settings.save(layout.settings, msgspec.structs.replace(settings.require(layout), import_pending=False))


async def _plan(context: ImportContext) -> None:
    context.report(f"reading {context.file}")
    with tempfile.TemporaryDirectory(dir=context.staging) as scratch:
        data = source_files.read(context.file, Path(scratch))
    keys = context.encryption_config or source_files.find_k3s_encryption_config(context.file)
    context.report(f"decoding {len(data.values)} keys" + (f" with {keys}" if keys else ""))
    plan = context.plan = await objects.decode(data.values, keys)
    plan.warnings.update({warning: [] for warning in data.warnings})
    source = source_cluster.describe(plan)
    detected = source_cluster.detect_settings(plan, source, data.values)
    node = context.node = _resolve_settings(context, {name: setting.value for name, setting in detected.items()})
    volumes_directory = Path(node.volumes_dir or context.layout.default_volumes)
    planner.adapt(plan, node, volumes_directory)
    for cidr, network in cidr_conflicts.overlaps(
        f"{node.pod_cidr},{node.service_cidr}", cidr_conflicts.host_networks()
    ):
        warning = f"{cidr} is in use on this host; unless these belong to the source, pass another CIDR"
        plan.warnings[warning].append(network.description)
    origins = {"node_name": "the hostname and the source's Nodes"}
    origins |= {name: setting.origin for name, setting in detected.items()}
    origins |= dict.fromkeys(context.overrides, "the command line")
    flags = _shown_flags(node)
    context.summary = ImportReport(
        source=source,
        settings={flag: value for _, flag, value in flags},
        origins={flag: origins.get(name, "the default of skiff") for name, flag, _ in flags},
        imported=list(plan.objects),
        skipped=dict(plan.skipped),
        unreadable=dict(plan.unreadable),
        changed=dict(plan.changed),
        warnings=dict(plan.warnings),
        data=volumes.data_directories(
            (volume.body for volume in plan.of_kind("PersistentVolume")),
            (pod.body for pod in plan.of_kind("Pod")),
            volumes_directory,
        ),
    )


def _shown_flags(node: ClusterSettings) -> list[tuple[str, str, str]]:
    """Returns (field, flag or label, value) for each setting that a source can determine."""
    names = "node_name", "service_cidr", "pod_cidr", "cluster_domain"
    return [
        *((name, f"--{name.replace('_', '-')}", str(getattr(node, name))) for name in names),
        ("node_cidr_mask", "node CIDR mask size", str(node.node_cidr_mask)),
        ("disabled_addons", "--disable", ",".join(node.disabled_addons) or "''"),
        *(("extra_config", f"--extra-config={name}", value) for name, value in node.extra_config.items()),
    ]


def _resolve_settings(context: ImportContext, detected: dict[str, Any]) -> ClusterSettings:
    fields = detected | dict(context.overrides)
    if "node_name" not in fields:
        fields["node_name"] = source_cluster.choose_node_name(context.plan, os.uname().nodename.lower())
    addresses = fields.pop("node_ip", "")
    # Classic tokens would give imported pods in kube-system permissions that they did not have.
    node = ClusterSettings(**fields, import_pending=True, classic_tokens=False, etcd_exposed=False)
    node = settings.merge(None, node, frozenset(fields))
    node_ip.check_reachable_from_pods(addresses, True, None)
    node = node_ip.select(node, addresses)
    if node.volumes_dir:
        volume_data.check_dedicated_volumes_dir(Path(node.volumes_dir))
    return msgspec.structs.replace(node, server=node.url(node.ports.apiserver))


async def _stage(context: ImportContext) -> None:
    staged = context.staged
    for directory in (staged.pki, staged.kubeconfigs):
        directory.mkdir(mode=0o700, parents=True)
    certificates.ensure(context.node, staged, SystemClock())
    planner.set_root_ca(context.plan, (staged.pki / "ca.crt").read_text())
    async with OfflineCodec(staged.pki / ENCRYPTION) as codec:
        values = {obj.key.encode(): codec.encode(obj.key.encode(), obj.body) for obj in context.plan.objects.values()}
    write_snapshot(context.snapshot, values)
    settings.save(staged.settings, context.node)
    write_private(staged.import_report, msgspec.json.format(msgspec.json.encode(context.summary)))


async def _verify(context: ImportContext) -> None:
    plan = context.plan
    report = context.report
    report("starting a temporary apiserver to compare the objects")
    if problems := await verification.verify(
        plan, context.node, context.staged, context.snapshot, SystemClock(), report
    ):
        heading = f"nothing was imported, since {len(problems)} objects failed the comparison; fix them in the source:"
        raise CommandError("\n  ".join([heading, *problems[:MAX_PROBLEMS_SHOWN]]))
    report(f"all {len(plan.objects)} objects are served as in the source, apart from the listed changes")


def _commit(context: ImportContext) -> None:
    layout = context.layout
    staged = context.staged
    file_move_journal.remove(staged.etcd)  # the temporary apiserver has written to it
    datastore.build_data_directory(context.node, context.snapshot, staged.etcd)
    # Entries are moved one by one, since their directories may be mount points.
    paths = [*staged.etcd.iterdir(), *staged.pki.iterdir(), staged.import_report, staged.settings]
    moves = [(path, layout.state / path.relative_to(staged.state)) for path in paths]
    _complete(layout, file_move_journal.begin(layout, COMMAND, str(context.file), moves))


def _complete(layout: Layout, journal: FileMoveJournal) -> None:
    def finish() -> None:
        storage_checks.record_restore(layout)
        volume_data.make_private(storage_checks.volumes_directory(layout))
        file_move_journal.remove(layout.restore_staging)

    for directory in (layout.pki, layout.etcd):
        directory.mkdir(mode=0o700, exist_ok=True)
    file_move_journal.complete(layout, journal, finish)


PLAN: list[Phase[ImportContext]] = [
    Phase("plan", _plan),
    Phase("review", lambda context: context.review(context.summary)),
]
BUILD: list[Phase[ImportContext]] = [Phase("stage", _stage), Phase("verify", _verify), Phase("commit", _commit)]
