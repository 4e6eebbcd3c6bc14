"""Other tests prove something only if waits can time out, and the faults of test hosts really happen."""

import os
import subprocess
from contextlib import closing
from pathlib import Path

import pytest

from tests.support.hosts.host import NO_DIRECTORY, Host
from tests.support.hosts.network import lan_hosts
from tests.support.hosts.system import System
from tests.support.waiting import WaitTimeoutError, eventually, until

needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="namespaces need root")


def test_eventually_retries_only_the_named_errors() -> None:
    with pytest.raises(ValueError, match="invalid literal"):
        eventually(lambda: int("x"))
    with pytest.raises(WaitTimeoutError, match="a number; last: invalid literal"):
        eventually(lambda: int("x"), "a number", 0, retry_on=(ValueError,))


async def test_until_does_not_take_a_coroutine_for_a_true_result() -> None:
    async def never() -> bool:
        return False

    with pytest.raises(WaitTimeoutError, match="last: False"):
        await until(never, seconds=0)


@pytest.mark.root
@needs_root
def test_equal_lans_are_separate_and_leave_no_namespace() -> None:
    with lan_hosts("10.89.1", "a", "b") as first, lan_hosts("10.89.1", "a", "b") as second:
        with first[1].udp_socket() as one, second[1].udp_socket() as other:
            for host, receiver in ((first[0], one), (second[0], other)):
                with host.udp_socket() as sender:
                    sender.sendto(host.namespace.encode(), ("10.89.1.2", 7000))
                assert receiver.recv(100).decode() == host.namespace
        assert first[1].sh("uname -n") == "b\n"
    assert first[0].directory.parent.name not in subprocess.check_output(["ip", "netns"], text=True)


@pytest.mark.root
@needs_root
def test_a_power_loss_keeps_only_synced_data(tmp_path: Path) -> None:
    system = System(tmp_path / "host", disks={"data": "/var/lib/data"})
    with closing(Host(NO_DIRECTORY, "disks", system=system).create()) as host:
        host.sh("cd /var/lib/data; echo kept > a; sync -f a; echo lost > b; echo lost > /run/c")
        host.lose_power()
        assert host.create().sh("cat /var/lib/data/[ab] /run/c", check=False) == "kept\n"
