"""`make test SUITE=backup-readers`: a backup that node b needs survives expiry and deletion on node a.

The tests share a cluster of these two control-plane nodes, and run in order. Its schedule keeps one backup.
"""

import hashlib
import re
import shlex
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import IO

import pytest

from tests.e2e.test_disaster_recovery import deploy, join, kubectl, repository_flags, shell, skiff
from tests.support.hosts.host import SKIFF, Host
from tests.support.hosts.network import lan_hosts
from tests.support.waiting import eventually

pytestmark = [pytest.mark.opt_in, pytest.mark.timeout(1800)]
CLAIM = "b/data-app-0"


@dataclass
class Lab:
    a: Host
    b: Host

    def write(self, megabytes: int = 1) -> str:
        shell(self.a, f"dd if=/dev/urandom of=/data/file bs=1M count={megabytes}; echo written", "b")
        return self.checksum()

    def checksum(self) -> str:
        return shell(self.a, "sha256sum /data/file", "b").split()[0]

    def back_up(self) -> tuple[str, str]:
        """Returns the ID and the output."""
        output = skiff(self.a, "backup", "schedule", "run")
        return re.findall(r"backup (\w+) is in", output)[-1], output

    def listed(self) -> list[str]:
        return re.findall(r"(?m)^[0-9a-f]{12}", skiff(self.a, "backup", "list"))

    def leases(self) -> list[bytes]:
        return re.findall(rb"skiff-backup-re\S+", kubectl(self.a, "get", "leases", "-nkube-system", "-oname"))

    @contextmanager
    def running_on_b(self, *words: str) -> Iterator[IO[bytes]]:
        """Yields the output of a command, which is killed unless that is read to its end."""
        with subprocess.Popen(self.b.command(SKIFF, *words), stdout=subprocess.PIPE) as process:
            try:
                assert process.stdout
                yield process.stdout
            finally:
                process.kill()


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    with lan_hosts("10.89.97", "a", "b") as (a, b):
        a.directory.with_name("password").write_text("correct horse")
        skiff(a, "up", "--no-kubeconfig", a.cgroup_flag)
        join(a, b, "--control-plane")
        deploy(a, b)
        flags = repository_flags(a, a.directory.with_name("repository"))
        skiff(a, "backup", "schedule", "set", *flags, "--keep=1", "--cron=0 3 29 2 *")
        yield Lab(a, b)


def test_a_slow_reader_gets_all_its_data(lab: Lab) -> None:
    expected = lab.write(60)
    first, _ = lab.back_up()
    with lab.running_on_b("backup", "extract", CLAIM, "file", "-") as output:
        data = output.read(1)
        lab.write()
        second, _ = lab.back_up()
        assert "`skiff backup extract` on node b" in skiff(lab.a, "backup", "delete", first, "--yes", code=1)
        third, report = lab.back_up()
        assert f"removed backup {second}" in report
        assert "no space is freed" in report
        assert lab.listed() == [first, third]
        assert hashlib.sha256(data + output.read()).hexdigest() == expected
    assert lab.leases() == []
    assert f"removed backup {first}" in lab.back_up()[1]
    files = lab.a.directory.with_name("repository").rglob("data/*/*")
    assert sum(path.stat().st_size for path in files) < 50e6


def test_the_owner_ends_the_registration_of_a_killed_reader(lab: Lab) -> None:
    [backup] = lab.listed()
    with lab.running_on_b("backup", "extract", CLAIM, "file", "-") as output:
        assert output.read(1)
    lab.back_up()
    listing = eventually(
        lambda: re.search(".*stale for.*", lab.a.skiff("backup", "list").stderr), "it is stale", seconds=200, pause=10
    )
    assert "stale for" in skiff(lab.a, "backup", "delete", backup, "--yes", code=1)
    kubectl(lab.a, *shlex.split(re.findall("`kubectl (.*?)`", listing[0])[0]))
    skiff(lab.a, "backup", "delete", backup, "--yes")


def test_an_interrupted_rollback_keeps_both_its_backups(lab: Lab) -> None:
    expected, [target] = lab.checksum(), lab.listed()
    lab.write()
    rollback = "rollback", "-nb", f"--snapshot={target}", "--yes"
    with lab.running_on_b(*rollback) as output:
        [saved] = next(filter(None, (re.findall(r"is saved.*--snapshot=(\w+)", line.decode()) for line in output)))
    for lease in lab.leases():  # as after a day
        kubectl(lab.a, "delete", "lease", "-nkube-system", lease.decode())
    for backup in (target, saved):
        assert "unfinished rollback of namespace b" in skiff(lab.a, "backup", "delete", backup, "--yes", code=1)
    assert f"warning: the expired backup {target} is needed" in lab.back_up()[1]
    skiff(lab.b, *rollback)
    assert (lab.checksum(), lab.leases()) == (expected, [])
    skiff(lab.a, "backup", "delete", target, saved, "--yes")


def test_restores_and_verifications_leave_no_registration(lab: Lab) -> None:
    expected = lab.checksum()
    lab.back_up()
    lab.write()
    skiff(lab.b, "backup", "verify")
    skiff(lab.a, "restore", f"--pvc={CLAIM}", "--overwrite-volumes", "--yes")
    assert (lab.checksum(), lab.leases()) == (expected, [])
    skiff(lab.b, "restore", "--volumes-only", "--overwrite-volumes", "--yes")
    assert "could remove" not in skiff(lab.b, "backup", "files", CLAIM)  # while the API is down
    skiff(lab.b, "up", "--no-kubeconfig", lab.b.cgroup_flag)
    assert lab.leases() == []
