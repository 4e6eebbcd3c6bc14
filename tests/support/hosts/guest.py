"""A test host with its own kernel: Debian 13 with systemd, cgroup v2 and skiff's .deb, reached by SSH."""

import re
import shlex
import shutil
import signal
import socket
import subprocess
import tempfile
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NoReturn, Self

from skiff.ctl.kubectl_wrapper import find_kubectl
from tests.support.hosts.build_cache import ROOT, build
from tests.support.hosts.host import NO_DIRECTORY, SKIFF, Host
from tests.support.hosts.hypervisors import hypervisor
from tests.support.waiting import eventually

#: The account of tests/vm/root.sh, which may use sudo.
USER = "developer"
STATE = Path("/var/lib/skiff")
BOOT_TIMEOUT = 300.0
_KERNEL_FAILURE = re.compile(r"Kernel panic|\bBUG: |\bOops: ")
#: The first process of a PID namespace. It takes the kernel along when the test process closes stdin, or dies.
#: Linux shares the CPU among sessions: a guest is one, and gets the weight of the ten that another node has.
_SUPERVISE = """
cat <&0 >/dev/null &
setsid sh -c 'echo -10 >/proc/self/autogroup; exec "$@"' kernel "$@" &
wait -n
"""
#: Outside the guest, dpkg is several times faster.
_INSTALL = """
cp --sparse=always "$1" disk.img
mount -o loop disk.img root
cp -RP files/. root
if [ -n "$3" ]; then
  mount -t tmpfs tmpfs root/run
  mount --bind /dev root/dev
  install -D /etc/resolv.conf root/run/systemd/resolve/stub-resolv.conf
  chroot root apt-get -q update
  export DEBIAN_FRONTEND=noninteractive
  chroot root apt-get -qy --no-install-recommends -o Dpkg::Options::=--force-unsafe-io install $3
fi >/dev/null
if [ -n "$2" ]; then
  touch root/tmp/skiff.deb
  mount --bind "$2" root/tmp/skiff.deb
  chroot root dpkg --force-unsafe-io --install /tmp/skiff.deb >/dev/null
fi
umount --recursive root
"""
_SSH_CONFIG = """
HostName 169.254.77.2
IdentityFile {work}/key
StrictHostKeyChecking no
UserKnownHostsFile /dev/null
KexAlgorithms curve25519-sha256
BatchMode yes
LogLevel ERROR
ConnectTimeout 60
ServerAliveInterval 5
ServerAliveCountMax 36
Host login
  User {user}
  ControlMaster auto
  ControlPath {work}/login
  ControlPersist yes
"""


class GuestKernelError(RuntimeError):
    """A guest's kernel has crashed. That is the harness's failure, so no wait retries it."""


def check_console(name: str, console: str) -> None:
    """Raises GuestKernelError if a guest's console output shows that its kernel has crashed."""
    if failure := _KERNEL_FAILURE.search(console):
        excerpt = console[max(failure.start() - 2000, 0) : failure.end() + 3000]
        raise GuestKernelError(f"the test harness has failed: the kernel of {name} crashed\n{excerpt}")


def mac_address(address: str) -> bytes:
    """Returns the MAC address of the guest that has this IPv4 address."""
    return b"\x02\x01" + socket.inet_aton(address)


@dataclass(frozen=True)
class GuestSpec:
    memory_mib: int = 2048
    #: The installed .deb; see `derive_package`. `lan_hosts` defaults to revision 1 of this checkout.
    package: Path | None = None
    #: A Debian release, such as "unstable", to boot with its own kernel and so with AppArmor.
    release: str = ""
    kernel_arguments: Sequence[str] = ()
    #: Packages to install from Debian, beyond those of tests/vm/root.sh.
    debian_packages: Sequence[str] = ()
    #: Directories of this machine that the guest has at the same paths.
    shared: Sequence[Path] = ()
    #: Keeps the disk after `close`. A later guest with this directory boots from it, and ignores `package`.
    disk_directory: Path | None = None
    #: Whether it asks a router for its address, which must be reserved there for its `mac_address`.
    uses_dhcp: bool = False


class Guest(Host):
    """Runs commands with sudo in one SSH login, and skiff with its default paths.

    The parent of `directory` is shared with this machine and the other hosts. `directory` itself is a link that leads
    to the guest's /var/lib/skiff, both there and here.
    """

    def __init__(self, host: Host, spec: GuestSpec) -> None:
        super().__init__(host.directory, host.name, namespace=host.namespace, address=host.address, own_identity=True)
        #: The network namespace of the hypervisor, whose bridge `cable` leads to the guest's eth0.
        self.outside = Host(NO_DIRECTORY, host.name, namespace=host.namespace)
        self._spec = spec
        self._shared = [host.directory.parent, *spec.shared]
        self._hypervisor = hypervisor(spec.release)
        self._sshfs_directory = build("sshfs")
        self._work = spec.disk_directory or Path(tempfile.mkdtemp(prefix="skiff-guest-", dir="/var/tmp"))
        self._work.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._ssh = ["nsenter", self._network, "ssh", "-F", str(self._work / "ssh_config")]
        self._kernel: subprocess.Popen[bytes] | None = None
        self._console_writer: subprocess.Popen[bytes]
        self._sshfs: subprocess.Popen[str]
        self._console = self._work / "console.log"
        self._console.write_text("")

    def create(self, gateway: str = "") -> Self:
        """Writes the disk and creates the network devices. The guest is off until `boot`."""
        self.outside.create().ip(
            "link add cable up type bridge",
            "tuntap add lan mode tap",
            # UML asks for segmentation offload, and then drops the large frames.
            "link set lan up gso_max_segs 1 master cable",
            "tuntap add ssh mode tap",
            "address add 169.254.77.1/30 dev ssh",
            "link set ssh up gso_max_segs 1",
        )
        if (self._work / "installed").exists():
            self.log_out()  # an earlier process may have been killed
            self._unmount_files()
            return self
        for leftover in (self._work / "key", self.directory):
            leftover.unlink(missing_ok=True)
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", self._work / "key"], check=True)
        (self._work / "ssh_config").write_text(_SSH_CONFIG.format(work=self._work, user=USER))
        self.path("/").mkdir(exist_ok=True)
        self.directory.symlink_to(self.path(STATE))
        self._write_disk(gateway)
        (self._work / "installed").touch()
        return self

    def _write_disk(self, gateway: str) -> None:
        route = f"Gateway={gateway}" if gateway else "DefaultRouteOnDevice=yes"
        addressing = "DHCP=ipv4" if self._spec.uses_dhcp else f"Address={self.address}/24\n{route}"
        network = f"[Match]\nName=eth0\n[Network]\nIPv6AcceptRA=no\n{addressing}\n"
        files = {
            "etc/hostname": f"{self.name}\n",
            "etc/hosts": f"127.0.0.1 localhost\n127.0.1.1 {self.name}\n",
            "etc/fstab": self._hypervisor.fstab(self._shared),
            "etc/ssh/authorized_keys": (self._work / "key.pub").read_text(),
            "etc/systemd/network/20-lan.network": network,
            "etc/tmpfiles.d/test.conf": f"L {self.path('/')} - - - - /\n",
        }
        staged = self._work / "files"
        for path, text in files.items():
            (staged / path).parent.mkdir(parents=True, exist_ok=True)
            (staged / path).write_text(text)
        if kubectl := shutil.which(ROOT / ".venv/kubectl/kubectl") or find_kubectl():
            subprocess.run(["install", "-D", kubectl, staged / "usr/local/bin/kubectl"], check=True)
        package = self._spec.package.absolute() if self._spec.package else ""
        arguments = self._hypervisor.disk, package, " ".join(self._spec.debian_packages)
        subprocess.run(["unshare", "--mount", "sh", "-ec", _INSTALL, "install", *arguments], cwd=self._work, check=True)

    def close(self) -> None:
        """Removes the guest and a temporary disk. Raises GuestKernelError if its kernel has ever crashed."""
        self.lose_power()
        self.outside.close()
        try:
            self.check_kernel()
        finally:
            if not self._spec.disk_directory:
                shutil.rmtree(self._work)

    def boot(self) -> None:
        """Switches the guest on, also after `lose_power` or `systemctl poweroff`, and waits for a login."""
        assert not self.is_on, f"{self.name} is running"
        self.lose_power()
        mac = mac_address(self.address)
        command = self._hypervisor.command(self._spec.memory_mib, mac, self._shared, self._spec.kernel_arguments)
        with self._console.open("ab") as log:  # UML cannot write to a regular file
            self._console_writer = subprocess.Popen(["cat"], stdin=subprocess.PIPE, stdout=log, start_new_session=True)
        self._kernel = subprocess.Popen(
            self.outside.command("unshare", "--pid", "--kill-child", "bash", "-c", _SUPERVISE, "guest", *command),
            cwd=self._work,
            stdin=subprocess.PIPE,
            stdout=self._console_writer.stdin,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )
        self._mount_files()
        self.wait_for_boot()

    def _mount_files(self) -> None:
        sshfs = "env", f"LD_LIBRARY_PATH={self._sshfs_directory}", self._sshfs_directory / "sshfs"
        uncached = "dir_cache=no,entry_timeout=0,attr_timeout=0,direct_io"
        options = f"reconnect,delay_connect,transform_symlinks,{uncached}"
        arguments = "-f", "-F", self._work / "ssh_config", "-o", options, "root@files:/", self.path("/")
        self._sshfs = self.outside.popen(*sshfs, *arguments, stderr=subprocess.DEVNULL)

    @property
    def is_on(self) -> bool:
        return self._kernel is not None and self._kernel.poll() is None

    def lose_power(self) -> None:
        """Kills the kernel. The disk keeps only what the guest had written back."""
        if self._kernel is None:
            return
        self._kernel.communicate(timeout=BOOT_TIMEOUT)
        self._kernel = None
        self._console_writer.communicate(timeout=BOOT_TIMEOUT)
        self.log_out()
        self._sshfs.kill()
        self._sshfs.wait()
        self._unmount_files()

    def _unmount_files(self) -> None:
        subprocess.run(["umount", "--lazy", "--no-canonicalize", self.path("/")], check=False, capture_output=True)

    def boot_id(self) -> str:
        """Returns the kernel's ID of this boot, or "" while nobody can log in."""
        return self.run("cat", "/proc/sys/kernel/random/boot_id", check=False, timeout=BOOT_TIMEOUT).stdout.strip()

    def wait_for_boot(self, previous: str = "") -> str:
        """Waits for a login to a boot whose ID is not `previous`, and returns its ID. skiff may still be starting."""

        def new_boot() -> str:
            current = self.boot_id()
            assert self.is_on, f"{self.name} is off:\n{self.console()[-3000:]}"
            return "" if current == previous else current

        return eventually(new_boot, lambda: f"{self.name} to boot:\n{self.console()[-3000:]}", BOOT_TIMEOUT, pause=1)

    def reboot(self) -> None:
        previous = self.wait_for_boot()
        self.run("systemctl", "reboot", check=False)  # the connection may end first
        self.wait_for_boot(previous)

    def log_out(self) -> None:
        """Ends the SSH login. The next command opens a new one."""
        subprocess.run([*self._ssh, "-O", "exit", "login"], check=False, capture_output=True)

    def set_clock(self, offset_seconds: int) -> None:
        """Steps the guest's clock to this machine's time plus an offset, which also holds after each boot."""
        self.sh(f"echo OFFSET={offset_seconds} > /etc/clock-offset; sync /etc/clock-offset /etc")
        self.run("date", f"--set=@{time.time() + offset_seconds}")

    def console(self) -> str:
        """Returns the kernel's messages of all boots."""
        return self._console.read_text(errors="replace")

    def check_kernel(self) -> None:
        check_console(self.name, self.console())

    def login_command(self, *words: str | Path) -> list[str]:
        """Returns a command line that runs `words` as the ordinary user."""
        self.check_kernel()
        return [*self._ssh, "login", shlex.join(map(str, words))]

    def command(self, *words: str | Path) -> list[str]:
        """Returns a command line that runs `words` as root, with the guest's own skiff and kubectl.

        Signals to that process do not reach the guest; use `start` and `stop`.
        """
        variables = (f"{name}={value}" for name, value in self.environment.items())
        return self.login_command("sudo", *variables, *map(_in_guest, words))

    def run(self, *command: str | Path, **options: Any) -> subprocess.CompletedProcess[str]:
        if "input" not in options:
            options.setdefault("stdin", subprocess.DEVNULL)  # ssh would read the terminal
        try:
            return super().run(*command, **options)
        finally:
            self.check_kernel()

    def ip(self, *lines: str, check: bool = True) -> None:
        self.run("ip", "-batch", "-", input="\n".join(lines), check=check)

    def write(self, path: str, text: str, mode: str = "0644") -> None:
        self.run("install", "-D", "-m", mode, "/dev/stdin", path, input=text)

    def path(self, inside: str | Path) -> Path:
        return Path(f"{self._work}/root/{inside}")

    def start(self, name: str, *args: str | Path) -> None:
        """Starts the transient unit test-`name`."""
        variables = (f"--setenv={variable}" for variable in self.environment)
        self.run("systemd-run", f"--unit=test-{name}", "--collect", "--expand-environment=no", *variables, *args)

    def stop(self, name: str, signum: signal.Signals = signal.SIGTERM) -> None:
        self.sh(f"systemctl kill --signal={signum.name} test-{name}; systemctl stop test-{name}", check=False)

    @property
    def cgroup_flag(self) -> str:
        """A flag that changes nothing, since a guest shares no cgroups."""
        return f"--node-name={self.name}"

    @property
    def user_kubeconfig(self) -> Path:
        return self.path("/root/.kube/config")

    def logs(self) -> str:
        script = "journalctl --no-pager -n 30 -u skiff; tail -n 15 /var/log/skiff/*.log"
        return self.sh(script, check=False) if self.is_on else self.console()[-3000:]

    def _needs_shared_kernel(self, *_: Any, **__: Any) -> NoReturn:
        raise NotImplementedError(f"{self.name} has its own kernel: its sockets and processes are not this machine's")

    do = entered = pids = change_address = _needs_shared_kernel


def _in_guest(word: str | Path) -> str | Path:
    """Replaces the paths of this machine's skiff, skiffctl and kubectl."""
    if str(word) in (str(SKIFF), f"{SKIFF}ctl"):
        return Path(word).name
    return "kubectl" if re.fullmatch(r"/\S+/kubectl[.\d]*", str(word)) else word
