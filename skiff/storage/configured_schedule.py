"""The backup schedule of `skiff up --backup`, which is the key `backup` of config.yaml."""

from functools import partial
from pathlib import Path

import msgspec
from msgspec.structs import asdict, replace

from component_base.durations import parse_duration
from skiff.backup import attempts, inventory, schedules, suspension
from skiff.backup.restic import RepositoryAccess
from skiff.backup.retention import RetentionPolicy
from skiff.backup.schedules import RepositorySchedule
from skiff.errors import CommandError
from skiff.node.config.backup_schedule import ConfiguredSchedule
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.workflow import Reporter
from skiff.storage import schedule


def apply(node: ClusterSettings, layout: Layout, report: Reporter) -> None:
    """Publishes a control-plane node's schedule after its start.

    The node must also start without its repository, so a failure is left to `skiff status`.
    """
    try:
        inventory.call_api(node, layout, partial(schedule.carry_over, layout, report))
        if node.backup and not suspension.is_suspended(node, layout):
            _apply_configured(ConfiguredSchedule.parse(node.backup), layout, report)
    except (CommandError, OSError) as error:
        problem = f"the backup schedule was not applied: {error}"
        report(f"warning: {problem}")
        with attempts.record(layout, "configuration") as attempt:
            attempt.problems.append(problem)
    else:
        attempts.forget(layout, "configuration")


def _apply_configured(configured: ConfiguredSchedule, layout: Layout, report: Reporter) -> None:
    lines = Path(configured.environment_file).read_text().splitlines() if configured.environment_file else []
    variables = dict(line.strip().partition("=")[::2] for line in lines)
    planned = RepositorySchedule(
        access=RepositoryAccess.from_flags(configured.repository, Path(configured.password_file), variables),
        every_seconds=int(parse_duration(configured.every)),
        share_storage_credentials=configured.share_storage_credentials,
        **asdict(msgspec.convert(configured, RetentionPolicy, from_attributes=True)),
    )
    stored = schedules.load(layout)
    if stored is None or stored.is_own or replace(stored, revision=0, last=0.0) != planned:
        schedule.store(layout, planned, False, report)
        report(f"all nodes are backed up to {planned.access} every {configured.every}")
