"""`make test SUITE=rootless`: an ordinary user's clusters, on a test host or in the machine of `SUITE=vm`."""

import os
import subprocess
from collections.abc import Iterator
from dataclasses import replace

import pytest

from tests.e2e.cluster import ROOT
from tests.e2e.virtual_machine import Machine
from tests.support.hosts.guest import GuestSpec
from tests.support.hosts.host import Host
from tests.support.hosts.network import single_guest
from tests.support.hosts.rootless import ADDRESS, NAME, User, rootless_host


@pytest.fixture(scope="session")
def host_and_user() -> Iterator[tuple[Host, User]]:
    if os.environ.get("SKIFF_TEST_GUESTS"):
        with single_guest(GuestSpec(shared=[ROOT / "deploy/samples"]), ADDRESS.rpartition(".")[0]) as guest:
            user = User(guest.command, f"/home/{NAME}", "/usr/bin", in_login=guest.login_command)
            guest.sh("test -e /proc/sys/net/bridge || modprobe br_netfilter")  # as docs/rootless.md says
            with open(f"{os.environ['SKIFF_TEST_TOOLS']}/bin/docker-compose", "rb") as program:
                install = guest.command("sh", "-ec", "cd /usr/bin; cat > docker-compose; chmod 755 docker-compose")
                subprocess.run(install, stdin=program, check=True)
            yield guest, user
        return
    if not os.environ.get("SKIFF_TEST_VM"):
        with rootless_host() as pair:
            yield pair
        return
    with Machine.temporary("rootless") as machine:
        machine.boot()
        machine.inside(f"useradd --create-home {NAME}")
        user = User(machine.command, f"/home/{NAME}", "/skiff/.venv/bin:/usr/bin")
        # The administrator does what the error says, and nothing else.
        print(error := user.sh("skiff dev --containers -- true", fails=True))
        for line in error.splitlines():
            if "sudo " in line:
                machine.inside(line.replace("sudo ", ""))
        machine.inside(f"systemctl start user@$(id -u {NAME})")  # waits for it
        yield machine, user


@pytest.fixture(scope="session")
def host(host_and_user: tuple[Host, User]) -> Host:
    return host_and_user[0]


@pytest.fixture(scope="session")
def user(host_and_user: tuple[Host, User]) -> User:
    return host_and_user[1]


@pytest.fixture(scope="module")
def shell(user: User) -> Iterator[User]:
    """The user, with KUBECONFIG set to a temporary rootless cluster."""
    _, kubeconfig = user.start_cluster()
    connected = replace(user, kubeconfig=kubeconfig)
    yield connected
    print(connected.sh("skiffctl get pods,events -A || true"))
    connected.sh("skiff down")
    assert user.processes() == []
