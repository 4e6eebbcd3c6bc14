"""An installation on hosts that are network namespaces: they join with the commands that users type."""

import re
import shlex
import shutil
import subprocess
import textwrap
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Any

import yaml

from lab import store
from lab.hosts import Host, Lan, connect, disconnect
from lab.installations import Installation, numbers
from skiff.cluster.config import user_kubeconfig

#: In the certificate of every apiserver, whatever its address or that of a balancer.
SERVER_NAME = "kubernetes"
SECRET = ("--token", "--certificate-key")
#: etcdctl gives up after five seconds.
STORE_TRIES = 12
MANUAL = Path(__file__).parents[1] / "docs" / "masters.md"


class Lab:
    """A multi-host cluster. `directory` holds each host's state directory; `log` receives commands and progress."""

    def __init__(self, made: Installation, folder: Path, lan: Lan, say: Callable[[str], object] = print) -> None:
        self.made = made
        self.folder = folder
        self.lan = lan
        self.take_network(lan.net)
        self.certificates = folder / "certificates"
        self._say = say

    def take_network(self, net: str) -> None:
        """Gives all hosts other addresses, for the next time that they are connected."""
        self.lan = Lan(self.lan.name, net)
        self.hosts = [Host(name, number, self.folder / name, self.lan) for name, number in numbers(self.made).items()]

    def of(self, kind: str) -> list[Host]:
        return [host for host in self.hosts if host.name.startswith(kind)]

    @property
    def masters(self) -> list[Host]:
        return self.of("control-plane") + self.of("master-")

    @property
    def stores(self) -> list[Host]:
        return self.of("store-")

    @property
    def workers(self) -> list[Host]:
        return self.of("worker-")

    @property
    def entrance(self) -> Host:
        """The host that kubectl talks to."""
        return (self.of("balancer") or self.masters)[0]

    def connect(self, to_this_machine: bool = False) -> None:
        connect(self.hosts, to_this_machine)
        self._say(f"{len(self.hosts)} hosts in {self.lan.net}.0/24: {', '.join(host.name for host in self.hosts)}")

    def make(self) -> None:
        """Starts the first control-plane node; the others join it, then the workers."""
        self._start_others()
        first, *others = self.masters
        without_pods = ("--no-pods",) if self.made.masters > 1 else ()
        self._skiff(first, "up", "--no-kubeconfig", *self._store_flags(), *without_pods)
        self._join(others, without_pods, "--control-plane")
        self._join(self.workers, ())

    def bring_back(self) -> None:
        """Restarts all hosts from their state on disk; their IPs may have changed."""
        self._start_others(have_moved=True)
        if self.stores:
            # Update the members' peer URLs, as described in docs/store-operations.md.
            for line in self._ask_store("member", "list").splitlines():
                identifier, _, name, url, *_ = line.split(", ")
                (member,) = (host for host in self.stores if host.name == name)
                if url != f"https://{member.address}:2380":
                    self._ask_store("member", "update", identifier, f"--peer-urls=https://{member.address}:2380")
        flags = self._store_flags()
        with ThreadPoolExecutor() as pool:
            masters = pool.map(lambda host: self._skiff(host, "up", "--no-kubeconfig", *flags), self.masters)
            workers = pool.map(lambda host: self._skiff(host, "up", "--no-kubeconfig"), self.workers)
            list(masters), list(workers)

    def stop(self) -> None:
        """Stops all hosts, and keeps what they have on disk."""
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda host: self._skiff(host, "down"), self.workers))
            list(pool.map(lambda host: self._skiff(host, "down"), self.masters))
        for host in self.stores:
            host.end("etcd")
        self.cut_cables()

    def remove(self) -> None:
        """Stops all processes on the hosts and deletes their directories."""
        with_pods = [*self.workers, *(self.masters if self.made.masters == 1 else ())]
        with ThreadPoolExecutor() as pool:  # Containers leave mounts and control groups.
            list(pool.map(lambda host: host.skiff("delete", "--yes", "--grace-period=0", check=False), with_pods))
        for host in self.hosts:
            host.lose_power()
        self.cut_cables()
        shutil.rmtree(self.folder, ignore_errors=True)

    def cut_cables(self) -> None:
        for host in self.of("balancer"):
            host.end("haproxy")
        disconnect(self.hosts)

    def write_kubeconfig(self, path: Path) -> None:
        """Writes an admin kubeconfig that points to `api_host`."""
        config: dict[str, Any] = yaml.safe_load((self.masters[0].kubeconfigs / "admin.conf").read_text())
        (cluster,) = config["clusters"]
        cluster["cluster"] |= {"server": f"https://{self.entrance.address}:6443", "tls-server-name": SERVER_NAME}
        user_kubeconfig.write(path, config)

    def _store_flags(self) -> tuple[str, ...]:
        if not self.stores:
            return ()
        return f"--etcd-servers={store.urls(self.stores)}", f"--etcd-certificates={self.certificates}"

    def _start_others(self, have_moved: bool = False) -> None:
        """Starts the external etcd members and the load balancer."""
        if self.stores:
            store.make_certificates(self.certificates, self.stores)
        for host in self.stores:
            store.start(host, self.certificates, self.stores, self.made.program, have_moved)
            self._say(f"{host.name} runs an etcd member")
        for host in self.of("balancer"):
            # Uses the documentation's example with the IPs of the control-plane nodes.
            example = re.search(r"\n( {4}defaults\n.*?)\n\n", MANUAL.read_text(), re.DOTALL)
            assert example is not None, f"{MANUAL} has no example that begins with `defaults`"
            lines = [line for line in textwrap.dedent(example[1]).splitlines() if not line.startswith("  server ")]
            lines += [f"  server {master.name} {master.address}:6443 check" for master in self.masters]
            host.folder.mkdir(parents=True, exist_ok=True)
            file = host.folder / "haproxy.cfg"
            file.write_text("\n".join([*lines, ""]))
            host.start("haproxy", "haproxy", "-db", "-f", file)
            self._say(f"{host.name} load-balances the control-plane nodes")

    def _ask_store(self, *words: str) -> str:
        """Runs etcdctl, retrying until etcd has a leader."""
        for _ in range(STORE_TRIES):
            with suppress(subprocess.CalledProcessError):
                return store.etcdctl(self.certificates, self.stores, *words)
        return store.etcdctl(self.certificates, self.stores, *words)

    def _join(self, hosts: Sequence[Host], more: Sequence[str], *kind: str) -> None:
        if not hosts:
            return
        line = self._skiff(self.masters[0], "token", "create", *kind)
        words = shlex.split(line)[1:]
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda host: self._skiff(host, *words, *more), hosts))

    def _skiff(self, host: Host, *words: str) -> str:
        """Runs `skiff` on a host and returns its stdout."""
        shown = ["…" if before in SECRET else word for before, word in zip(("", *words), words, strict=False)]
        self._say(f"{host.name}# skiff {' '.join(shown)}")
        began = time.monotonic()
        done = host.skiff(*words, check=False)
        if done.returncode and words[0] in ("up", "join") and (host.folder / "cluster.json").exists():
            # On a busy machine, components may take longer to start than one call waits.
            done = host.skiff("up", "--no-kubeconfig")
        elif done.returncode:
            raise RuntimeError(f"{host.name}: {done.stderr.strip()}")
        if words[0] in ("up", "join"):
            self._say(f"{host.name} is up after {time.monotonic() - began:.0f} s")
        return done.stdout
