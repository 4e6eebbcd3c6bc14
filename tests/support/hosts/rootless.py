"""A test host with an ordinary user who may run rootless clusters.

The account, its subordinate IDs and /dev/net/tun exist only in the host's mount namespace.
"""

import contextlib
import os
import re
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from skiff.rootless import cgroups
from tests.support.hosts.host import SKIFF, CommandFailedError, Host
from tests.support.hosts.processes import remove_cgroups
from tests.support.hosts.system import System
from tests.support.waiting import TIMEOUT_FACTOR, eventually

NAME = "developer"
ADDRESS = "10.89.78.1"
_SET_UP = """
echo "{name}:x:{uid}:{uid}::{home}:/bin/sh" >> /etc/passwd
echo "{name}:x:{uid}:" >> /etc/group
echo "{name}:9000000:65536" | tee /etc/subuid > /etc/subgid
install -d -m 700 -o {uid} -g {uid} {home}
mount -t tmpfs -o mode=755 tmpfs /dev/net
mknod -m 666 /dev/net/tun c 10 200
mkdir {cgroups}
chown -R {uid} {cgroups}
"""


@dataclass
class User:
    """An ordinary user of a test host or virtual machine."""

    #: Returns the command line that runs its arguments there as root.
    as_root: Callable[..., list[str]]
    home: str
    #: The user's $PATH.
    path: str
    kubeconfig: str = ""
    name: str = NAME
    #: Returns the command line that runs its arguments in a login session of NAME, if the host has logins.
    in_login: Callable[..., list[str]] | None = None

    def command(self, script: str) -> list[str]:
        """Returns the command line that runs a shell script as this user, in the home directory."""
        if self.in_login and self.name == NAME:
            return self.in_login("env", f"KUBECONFIG={self.kubeconfig}", "sh", "-ec", script)
        identity = "setpriv", f"--reuid={self.name}", f"--regid={self.name}", "--clear-groups"
        environment = "env", "-i", f"--chdir={self.home}", f"HOME={self.home}", f"PATH={self.path}", "LANG=C.UTF-8"
        return self.as_root(*identity, *environment, f"KUBECONFIG={self.kubeconfig}", "sh", "-ec", script)

    def sh(self, script: str, stdin: str = "", fails: bool = False, timeout: float = 300) -> str:
        """Runs a script and returns its stdout. With `fails`, it must fail, and the result includes stderr."""
        result = subprocess.run(
            self.command(script), input=stdin, capture_output=True, text=True, timeout=timeout * TIMEOUT_FACTOR
        )
        if bool(result.returncode) != fails:
            raise CommandFailedError(f"$ {script}\nexit code {result.returncode}\n{result.stdout}\n{result.stderr}")
        return (result.stdout + result.stderr * fails).strip()

    def write(self, path: str, text: str) -> None:
        self.sh(f"mkdir -p $(dirname {path}); cat > {path}", text)

    def processes(self) -> list[str]:
        """Returns the processes of this user's clusters, including all that are in another user namespace."""
        listing = subprocess.check_output(self.as_root("ps", "-eww", "-o", "userns=,user:20=,args="), text=True)
        first, *others = (line.split(None, 2) for line in listing.splitlines())
        return [
            command
            for namespace, owner, command in others
            if (namespace != first[0] or owner == self.name)
            and not re.search("systemd|sd-pam|dbus|defunct|sshd", command)
        ]

    def start_cluster(self, flags: str = "") -> tuple[int, str]:
        """Runs `skiff dev --containers` in the background until it is ready. Returns its PID and its kubeconfig."""
        log = self.sh("mktemp -p . dev-XXXX.log")
        pid = int(self.sh(f"env --default-signal=INT skiff dev --containers {flags} > {log} 2>&1 & echo $!"))
        output = eventually(
            lambda: self.sh(f"cat {log}; kill -0 {pid}"),
            "the cluster",
            180,
            pause=0.5,
            accept=lambda text: "Ctrl-C" in text,
        )
        return pid, output.partition("KUBECONFIG=")[2].split()[0]


@contextlib.contextmanager
def rootless_host() -> Iterator[tuple[Host, User]]:
    """Boots a host with a LAN address and the user. skiff's checkout must be readable for all users."""
    assert not cgroups.is_v2(), "a test host has no systemd to delegate cgroup v2; use `make test SUITE=vm`"
    uid = 1_000_000 + os.getpid()  # it names the cgroups, which all test hosts share
    with tempfile.TemporaryDirectory(prefix="skiff-rootless-", dir="/var/tmp") as name:
        Path(name).chmod(0o711)
        host = Host(Path("/var/lib/skiff"), "laptop", address=ADDRESS, system=System(Path(name, "system"))).create()
        try:
            host.ip("link add eth0 type veth peer name peer0", "link set peer0 up", "link set eth0 up")
            host.ip(f"address add {ADDRESS}/24 dev eth0", "route add default dev eth0")
            delegated = " ".join(map(str, cgroups.delegated_v1(uid)))
            host.sh(_SET_UP.format(name=NAME, uid=uid, home=f"{name}/home", cgroups=delegated))
            path = [entry for entry in os.get_exec_path() if not entry.endswith("sbin")]
            yield host, User(host.command, f"{name}/home", os.pathsep.join([str(SKIFF.parent), *path]))
        finally:
            host.close()
            remove_cgroups(f"skiff-{uid}")
