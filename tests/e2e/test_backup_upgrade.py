"""`make test SUITE=backup-upgrade`: the backups of a cluster at 78240e613 continue, node by node, and stay."""

import json
import os
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from skiff.backup import worker_passwords
from skiff.node.config.settings import Layout
from tests.e2e.test_backup import WITHOUT_HOOKS
from tests.e2e.test_cluster_backups import listed
from tests.e2e.test_disaster_recovery import deploy_movable, kubectl, repository_flags, shell, skiff, start_s3
from tests.support.hosts.host import Host
from tests.support.hosts.network import lan_hosts

pytestmark = [pytest.mark.opt_in("SKIFF_TEST_BACKUP_UPGRADE", "SKIFF_TEST_TOOLS"), pytest.mark.timeout(3600)]
EARLIER = Path(os.environ.get("SKIFF_TEST_BACKUP_UPGRADE", ""), ".venv/bin/skiff")
PASSWORD = "correct horse"


def earlier(host: Host, *words: str) -> str:
    return host.run(EARLIER, *words, timeout=900).stdout


@pytest.fixture
def hosts() -> Iterator[list[Host]]:
    """The control-plane node a, the workers b and c, and a host for S3."""
    with lan_hosts("10.89.62", "a", "b", "c", "s3") as created:
        a = created[0]
        a.directory.with_name("password").write_text(PASSWORD)
        earlier(a, "up", "--no-kubeconfig", a.cgroup_flag)
        for worker in created[1:3]:
            words = re.findall(r"join --.*", earlier(a, "token", "create"))[0].split()
            earlier(worker, *words, "--no-kubeconfig", worker.cgroup_flag)
            deploy_movable(a, worker)
            kubectl(a, "annotate", "-n", worker.name, "pod/app-0", *WITHOUT_HOOKS)
        yield created


def test_shared_credentials_and_a_workers_own_schedule(hosts: list[Host], monkeypatch: pytest.MonkeyPatch) -> None:
    a, b, c, server = hosts
    nas, password = a.directory.with_name("nas"), a.directory.with_name("worker-password")
    password.write_text(worker_passwords.derive(PASSWORD, "c"))
    earlier(c, "backup", f"--repository={nas}", f"--password-file={password}", "--every=12h", "--keep=9")
    with monkeypatch.context() as patch:
        for name, value in (("AWS_ACCESS_KEY_ID", "k"), ("AWS_SECRET_ACCESS_KEY", "s"), ("NO_PROXY", server.address)):
            patch.setenv(name, value)
        output = earlier(a, "backup", *repository_flags(a, start_s3(server)), "--every=24h", "--keep=1")
    old = dict(re.findall(r"node (\w): backup (\w+) is in", output))

    skiff(a, "upgrade")
    shell(a, "echo mixed | tee /data/file", "b")
    output = skiff(a, "backup", "schedule", "run", code=3)
    assert "PVC c/data-app-0 on node c is not backed up" in output, "it went to another repository"
    assert "b/data-app-0(consistent" in skiff(a, "backup", "list").splitlines()[-1]
    shell(a, "echo lost | tee /data/file", "b")
    skiff(a, "restore", "--pvc=b/data-app-0", "--overwrite-volumes")
    assert shell(a, "cat /data/file", "b") == "mixed"

    for worker in (b, c):
        skiff(worker, "upgrade")
    skiff(a, "backup", "schedule", "run")
    assert [Layout.of(host.directory).backup_repository.exists() for host in (a, b, c)] == [False, False, True]
    assert "rotate the storage credentials" in a.skiff("status", "--timeout=120s", check=False).stdout
    assert json.loads(kubectl(a, "get", "clusterbackupschedule/default", "-ojson"))["spec"]["keep"] == 1
    assert {identifier[:8] for identifier in listed(a)[:-1]} == {old["a"], old["b"]}, "only the new one has expired"
    skiff(a, "restore", "--pvc=b/data-app-0", f"--snapshot={old['b']}", "--overwrite-volumes")
    assert shell(a, "cat /data/file", "b") == "saved"
    skiff(a, "backup", "delete", old["b"], "--yes")
    assert len(listed(a)) == 2

    status = " ".join(c.skiff("status", "--timeout=120s", check=False).stdout.split())
    [command] = re.findall(r"`skiff (backup schedule set .*?)`", status)
    output = skiff(a, *command.replace("MAIN_PASSWORD_FILE", str(a.directory.with_name("password"))).split())
    assert not Layout.of(c.directory).backup_repository.exists()
    skiff(a, "backup", "delete", *re.findall(r"backup (\w+) is in", output), "--yes")
    c.lose_power()
    failover = "volumes", "failover", "c", "--schedule=node-c", "--yes"
    choice = re.findall(r"--use (\S+)", skiff(a, *failover, code=3))[0]
    skiff(a, *failover, f"--use={choice}")
    assert shell(a, "cat /data/file", "c") == "saved"
