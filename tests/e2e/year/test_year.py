"""`make test SUITE=year`: a cluster is upgraded, ages by twelve months, and is recovered on a new host.

SKIFF_TEST_YEAR names the directory with the disks, the repository, the ledger and the finished steps. After a failure
or an interruption, the next run continues with the unfinished step. A complete year removes the directory.
"""

import os
import shutil
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import pytest

from component_base.file_locks import file_lock
from tests.e2e.year import checks, events, installation
from tests.e2e.year.applications import NOTES, PHOTOS, WIKI
from tests.e2e.year.site import AgingCluster, Row

pytestmark = pytest.mark.timeout(8 * 3600)
Step = Callable[[AgingCluster], str]

INSTALLATION: dict[str, Step] = {
    "install the server": installation.install_server,
    "deploy a Helm release and a Compose project": installation.deploy_on_server,
    "join a worker": installation.add_worker,
    "deploy SQLite, PostgreSQL and photos": installation.deploy_on_worker,
    "schedule backups": installation.schedule_backups,
    "upgrade": installation.upgrade_in_use,
}
DRAIN: dict[str, Step] = {
    "drain the worker": events.drain,
    "move SQLite back": partial(events.move_to_worker, application=NOTES),
}
ROLLBACK: dict[str, Step] = {
    "back up by hand": partial(events.back_up_by_hand, application=WIKI),
    "a Helm upgrade fails": events.break_wiki,
    "roll back": events.roll_back_wiki,
}
MONTHS: list[dict[str, Step]] = [
    {"run the schedule": events.run_schedule, "reboot all": events.reboot_all},
    {"recover a file": partial(events.recover_file, backup_index=-1)},
    {"edit the schedule: --at 03:30": events.change_backup_time, "change the settings": events.change_settings},
    ROLLBACK,
    {"replicate SQLite": events.replicate, **DRAIN},
    {"power loss of both hosts": events.lose_power, "another, with a late router": events.boot_before_the_router},
    # No reboot from here on: running nodes have to renew their certificates.
    {"edit the schedule: --keep-monthly 6": events.lower_retention},
    ROLLBACK,
    {"change the backup password": events.change_password, "verify a backup": events.verify_backup},
    {"recover a file from before the upgrade": partial(events.recover_file, backup_index=0)},
    DRAIN,
    {
        "check the certificates": checks.certificates,
        "back up by hand, and go on writing": partial(events.back_up_by_hand, application=NOTES),
        "run the schedule": events.run_schedule,
        "roll SQLite back": partial(events.roll_back, application=NOTES),
        "lose the worker": events.lose_worker,
        "fail over, and remove it": events.fail_over,
        "join a new worker": events.replace_worker,
        "move the photos there": partial(events.move_to_worker, application=PHOTOS),
    },
]
END: dict[str, Step] = {
    "last writes and scheduled backup": events.next_backup,
    "compare the repository with the policy": checks.repository,
    "compare each backup with the ledger": checks.backup_contents,
    "lose both hosts, and restore on a new one": events.restore_on_new_host,
    "start and activate it": events.start_new_host,
    "write and back up there": events.use_new_host,
    "reboot it": events.reboot_all,
    "last check": checks.everything,
}


def calendar() -> Iterator[tuple[int, dict[str, Step]]]:
    yield 0, INSTALLATION
    for month, steps in enumerate(MONTHS, 1):
        yield month, {"writes and scheduled backup": events.begin_month, **steps, "check": checks.everything}
    yield len(MONTHS), END


def run_step(site: AgingCluster, event: str, step: Step, attempts: int = 1) -> None:
    print(f"\n== month {site.state.month}: {event}", flush=True)
    start = time.monotonic()
    result = step(site)
    date = time.strftime("%F", time.gmtime(site.now()))
    site.state.rows.append(Row(site.state.month, event, date, result, time.monotonic() - start, attempts))
    print(format_row(site.state.rows[-1]), flush=True)


def resume(site: AgingCluster) -> str:
    """Waits for the nodes that start at boot, and upgrades them if the product has changed."""
    site.on_each(lambda node: node.sh("! systemctl -q is-enabled skiff || systemctl start skiff", timeout=400))
    if site.state.installed not in ("", installation.sources_digest()):
        return installation.upgrade(site)
    return "-"


def play(site: AgingCluster) -> None:
    state = site.state
    finished = {(row.month, row.event) for row in state.rows}
    for month, steps in calendar():
        for event in (event for event in steps if (month, event) not in finished):
            state.month = month
            state.attempts += 1
            site.save()
            run_step(site, event, steps[event], state.attempts)
            state.attempts = 0
            site.save()


def format_row(row: Row) -> str:
    event = row.event if row.attempts == 1 else f"{row.event} (attempt {row.attempts})"
    return f"| {row.month} | {row.date} | {event} | {row.checks} | {row.seconds:.0f} |"


def test_a_year_of_ownership() -> None:
    directory = Path(os.environ["SKIFF_TEST_YEAR"]).resolve()
    directory.mkdir(parents=True, exist_ok=True)
    site = AgingCluster(directory)
    with file_lock(directory / "lock", on_wait=lambda: pytest.fail(f"another run uses {directory}")), site.powered():
        try:
            if site.nodes:
                run_step(site, "the suite resumes, as after a power loss", resume)
            play(site)
        finally:
            print("\n| Month | Date | Event | Checks | Seconds |\n|---|---|---|---|---|")
            print(*map(format_row, site.state.rows), sep="\n", flush=True)
    shutil.rmtree(directory)
