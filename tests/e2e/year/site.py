"""The hosts, the clock and the ledger of a year, in a directory that outlives the process."""

import json
import os
import secrets
import shutil
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path

import msgspec
import yaml
from msgspec.structs import replace

from apimachinery import Obj
from component_base.durability import write_private
from tests.e2e.cluster import kubectls
from tests.e2e.databases import TOOLS
from tests.e2e.home_network import NET, Router
from tests.e2e.year.applications import APPLICATIONS, NOTES, SHOP, Application, UnavailableError, digest
from tests.e2e.year.ledger import Ledger, Write
from tests.e2e.year.retention_model import Backup
from tests.support.hosts.guest import Guest, GuestSpec, mac_address
from tests.support.hosts.host import CommandFailedError
from tests.support.hosts.network import Lan
from tests.support.hosts.packages import VERSION
from tests.support.waiting import eventually

PASSWORD_FILE = "/root/backup-password"
#: In User-Mode Linux, odd and even addresses get different CPUs.
LEASES = {"server": 11, "worker": 12, "new-server": 13, "new-worker": 14}
WRITE_INTERVAL = 5.0


class Row(msgspec.Struct):
    """A finished step."""

    month: int
    event: str
    date: str
    checks: str
    seconds: float
    attempts: int


class State(msgspec.Struct):
    started: float
    #: How many seconds the guests' clocks are ahead.
    offset: int = 0
    #: Those that are switched on, the control-plane node first.
    hosts: list[str] = []
    #: That of the newest package, and a digest of its sources. Revision 1 is the oldest supported version.
    revision: int = 1
    sources: str = ""
    #: The digest of the sources that the nodes were last upgraded to.
    installed: str = ""
    rows: list[Row] = []
    #: The month of the current step, and how often that step has begun.
    month: int = 0
    attempts: int = 0
    keep: int = 2
    keep_monthly: int = 12
    #: By the model: the backups that remain, oldest first, and the IDs of the others.
    backups: list[Backup] = []
    expired: list[str] = []
    #: When each certificate of the installation expires, by host and file or port.
    certificates: dict[str, float] = {}
    #: The backup that the next rollback goes to.
    rollback_target: str = ""
    #: The application that the latest rollback has changed.
    rolled_back: str = ""
    password: str = "correct horse"
    #: Whether the owner has changed the cluster's settings.
    is_reconfigured: bool = False


def has_lease(guest: Guest) -> bool:
    return f" {guest.address}/" in guest.sh("ip -4 address show dev eth0")


class AgingCluster:
    """The guests see only the subdirectory `nas`. Clients run on the laptop, which has this machine's clock."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._state_file = directory / "state.json"
        if self._state_file.exists():
            self.state = msgspec.json.decode(self._state_file.read_bytes(), type=State)
        else:
            assert not any(directory.iterdir()), f"{directory} has other files; it would be removed at the end"
            self.state = State(started=time.time())
            self.save()
        self.nas = directory / "nas"
        self.nas.mkdir(exist_ok=True)
        self.repository = self.nas / "repository"
        self.repository_flags = f"--repository={self.repository}", f"--password-file={PASSWORD_FILE}"
        self.ledger = Ledger(directory / "ledger")
        self._lan = Lan(f"year-{digest(bytes(directory))[:8]}", NET)
        leases = {mac_address(f"{NET}.{octet}").hex(":"): octet for octet in LEASES.values()}
        self.router = Router(self._lan.host("router", 1, directory / "router"), leases)
        self.laptop = self._lan.host("laptop", 2, directory / "laptop")
        self.laptop.environment["NO_PROXY"] = "*"
        self._guests: dict[str, Guest] = {}

    @contextmanager
    def powered(self) -> Iterator[None]:
        """Boots the hosts that were on, and moves this thread to the laptop's network. Cuts their power afterwards."""
        try:
            self._lan.create([self.router.host, self.laptop])
            self.router.stop()  # an earlier run may have been killed
            self.router.start()
            with self.laptop.entered():
                self.switch_on(*self.state.hosts)
                yield
        finally:
            self.router.host.stop("dnsmasq")
            self._lan.close([self.router.host, self.laptop, *self._guests.values()])

    def save(self) -> None:
        write_private(self._state_file, msgspec.json.encode(self.state))

    def now(self) -> float:
        return time.time() + self.state.offset

    def set_clocks(self, now: float) -> None:
        self.state.offset = int(now - time.time())
        self.save()
        self.on_each(lambda node: node.set_clock(self.state.offset))

    @property
    def package(self) -> Path:
        return self.nas / f"skiff_{VERSION.format(self.state.revision)}_amd64.deb"

    @property
    def nodes(self) -> list[Guest]:
        return [self._guests[name] for name in self.state.hosts]

    @property
    def server(self) -> Guest:
        return self.nodes[0]

    @property
    def worker(self) -> Guest:
        return self.nodes[1]

    def on_each(self, work: Callable[[Guest], object]) -> None:
        with ThreadPoolExecutor() as pool:
            list(pool.map(work, self.nodes))

    def switch_on(self, *names: str) -> None:
        """Boots these hosts, unless they run. A new one has the newest package, and nothing else of skiff."""

        def boot(name: str) -> None:
            spec = GuestSpec(package=self.package, shared=[TOOLS], disk_directory=self.directory / name, uses_dhcp=True)
            guest = self._guests[name] = Guest(self._lan.host(name, LEASES[name], self.nas / name), spec)
            self._lan.add(guest)
            eventually(partial(has_lease, guest), f"a lease for {name}", pause=1)
            guest.set_clock(self.state.offset)

        with ThreadPoolExecutor() as pool:
            list(pool.map(boot, [name for name in names if name not in self._guests]))
        self.state.hosts = list(dict.fromkeys([*self.state.hosts, *names]))
        self.save()

    def destroy(self, name: str) -> None:
        """Cuts a host's power and removes its disk, unless that has happened."""
        if name in self.state.hosts:
            self.state.hosts.remove(name)
            self.save()
            self._guests.pop(name).close()
            shutil.rmtree(self.directory / name)

    def copy_kubeconfig(self) -> None:
        """Gives the laptop the current credentials. By its clock, a renewed server certificate is not valid yet."""
        config = yaml.safe_load(self.server.kubeconfig.read_text())
        cluster = {"server": f"https://{self.server.address}:6443", "insecure-skip-tls-verify": True}
        config["clusters"][0]["cluster"] = cluster
        write_private(self.laptop.user_kubeconfig, json.dumps(config).encode())

    def kubectl(self, *words: str, stdin: str = "") -> str:
        cache = f"--cache-dir={self.directory / 'kubectl-cache'}"
        return self.laptop.run(kubectls()[-1], cache, *words, input=stdin, timeout=400).stdout

    def helm(self, *words: str) -> str:
        return self.laptop.run("helm", *words).stdout

    def items(self, resource: str) -> list[Obj]:
        """Lists a resource in all namespaces, once the API responds."""
        get = partial(self.kubectl, "get", resource, "-A", "-ojson", "--request-timeout=30s")
        return list(json.loads(eventually(get, resource, 200, pause=3, retry_on=(CommandFailedError,)))["items"])

    def read(self, application: Application) -> dict[str, str]:
        """Returns an application's records, once it responds. An empty response counts."""
        read = partial(application.read, self.server.address)
        return eventually(read, application.name, 200, pause=1, accept=lambda _: True, retry_on=(UnavailableError,))

    def write(self, application: Application) -> Write:
        """Sends one new record. Raises UnavailableError."""
        content = os.urandom(50_000)
        write = Write(application.name, f"{self.state.month:02}-{secrets.token_hex(6)}", digest(content), self.now())
        self.ledger.record(write)
        application.write(self.server.address, write.key, content)
        self.ledger.record(replace(write, acknowledged=self.now()))
        return write

    def write_to(self, applications: Sequence[Application] = APPLICATIONS) -> None:
        """Has each application acknowledge three new records."""
        for application in [*applications] * 3:
            eventually(partial(self.write, application), "a write", 200, pause=1, retry_on=(UnavailableError,))

    @contextmanager
    def busy_databases(self) -> Iterator[None]:
        """Keeps writing to SQLite and PostgreSQL meanwhile."""
        is_over = threading.Event()

        def keep_writing(application: Application) -> None:
            while not is_over.wait(WRITE_INTERVAL):
                with suppress(UnavailableError):
                    self.write(application)

        with ThreadPoolExecutor() as pool:
            writers = pool.map(keep_writing, (NOTES, SHOP))
            try:
                yield
            finally:
                is_over.set()
            list(writers)
