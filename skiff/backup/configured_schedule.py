"""The backup schedules of `skiff up --backup`, which is the key `backup` of config.yaml."""

from collections.abc import Iterator
from contextlib import contextmanager

from skiff.backup import attempts, schedule, schedule_changes, suspension
from skiff.backup.schedule_update import ScheduleUpdate
from skiff.errors import CommandError
from skiff.node.config.backup_schedule import ScheduleChange
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.workflow import Reporter
from skiff.operations import cluster


def apply(node: ClusterSettings, layout: Layout, report: Reporter) -> None:
    """Publishes a control-plane node's schedules after its start.

    The node must also start without its repositories, so a failure is left to `skiff status`.
    """
    problems = []

    @contextmanager
    def reporting(title: str) -> Iterator[None]:
        try:
            yield
        except (CommandError, OSError) as error:
            problems.append(f"{title} was not applied: {error}")
            report(f"warning: {problems[-1]}")

    with reporting("the stored backup schedule"):
        cluster.run(layout, report, schedule.carry_over)
    for name, change in ScheduleChange.parse_all(node.backup or {}).items():
        with reporting(f"the backup schedule {name}"):
            if not suspension.is_suspended(node, layout):
                _apply_configured(name, change, layout, report)
    if problems:
        with attempts.record(layout, "configuration") as attempt:
            attempt.problems += problems
    else:
        attempts.forget(layout, "configuration")


def _apply_configured(name: str, change: ScheduleChange, layout: Layout, report: Reporter) -> None:
    update = ScheduleUpdate(layout, name, report)
    planned = update.plan(change, {})
    if schedule_changes.difference(update.current, planned):
        # A schedule that was only suspended through the API stays so.
        update.commit(update.resolve_host_paths(planned), confirm=None, is_named=not update.has_password(planned))
        report(f"all nodes are backed up to {planned.access} {schedule_changes.describe_timing(planned.spec)}")
