"""Backups of a busy SQLite database are consistent with the freezer of cgroup v2, and under systemd."""

import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from tests.e2e.applications import shell
from tests.e2e.backups import restore_volume
from tests.e2e.databases import SQLITE, deploy_script, sqlite_damage
from tests.e2e.nodes import kubectl, skiff
from tests.support.hosts.guest import GuestSpec
from tests.support.hosts.network import lan_hosts
from tests.support.restic_repository import create_repository

pytestmark = pytest.mark.timeout(3600)
BACKUPS = 10


def changed_accounts(volume: Path) -> int:
    with closing(sqlite3.connect(volume / "app.db")) as database:
        [(count,)] = database.execute("select count(*) from accounts where balance != 100")
    return int(count)


def test_each_backup_is_restored_intact_on_another_host() -> None:
    with lan_hosts("10.89.79", "a", "spare", guests={"a": GuestSpec()}) as (node, spare):
        repository = node.directory.with_name("repository")
        create_repository(repository, "main")
        skiff(node, "up")
        skiff(node, "install")
        node.environment["RESTIC_PASSWORD"] = spare.environment["RESTIC_PASSWORD"] = "main"
        node.sh("install -D /usr/bin/sqlite3 /srv/tools/bin/sqlite3")
        deploy_script(node, node, SQLITE, tools=Path("/srv/tools"))
        shell(node, "ls /tmp/ready", node.name)
        progress = []
        for _ in range(BACKUPS):
            backup = skiff(node, "backup", "create", f"--repository={repository}")
            mark, volume = restore_volume(spare, node, str(repository), backup)
            assert (mark[1], sqlite_damage(volume)) == ("consistent", "")
            progress.append(changed_accounts(volume))
            print(f"{mark[0]}: intact, {progress[-1]} accounts have changed")
        assert progress == sorted(set(progress)), "the database must change between all backups"
        assert kubectl(node, "get", "pods", "-A", "-ojsonpath={..phase}") == "Running"
