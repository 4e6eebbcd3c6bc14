"""Starts the datastore, the apiserver, the controllers and the scheduler in one event loop.

External clients use TLS and client certificates. The components use in-memory connections without TLS, and tokens
generated for this process.
"""

import asyncio
import gc
from collections.abc import Callable
from pathlib import Path

from apiserver import options
from apiserver.assembly import ServerComponents
from component_base.clock import Clock
from component_base.pki import CertificateAuthority, Usage
from component_base.rng import seeded, system_rng
from component_base.tasks import restart_on_failure, spawn
from controller_manager.catalog import ENTRIES, ControllerManager
from controller_manager.entry import ROLES, additions
from controller_manager.options import flags
from controller_manager.service_cidrs import SERVICE_CIDRS, readiness_patches
from etcd_raft.store.machine import StoreMachine
from kubeclient.contracts import local_path_volumes
from kubeclient.contracts.volumes import CLASSES, DEFAULT_CLASS
from kubeclient.event_series import SeriesRecorder
from kubeclient.informer import InformerFactory
from kubeclient.kubeconfig import KubeConfig
from kubeclient.rest import RestClient
from kubeclient.views import Meta
from serving.http_server import App, HttpServer, HttpsServer
from solo import bootstrap_cache
from solo.bootstrap_cache import BootstrapCache
from solo.fault_injection import FaultInjector
from solo.memory_transport import cluster_loop
from solo.store import STORE, fill, start_datastore

ADDRESS = "127.0.0.1"
#: New objects between two garbage collections. Each collection writes to pages that forks share, and so copies them.
COLLECT_AFTER = 10_000
APISERVER = "apiserver.solo"
_ACCOUNT = "system:serviceaccount:kube-system:"
_ACCOUNT_GROUPS = "system:serviceaccounts,system:serviceaccounts:kube-system"
#: The users inside the process, with their groups. As in a real cluster, each controller writes as its own
#: ServiceAccount.
USERS = {
    "system:kube-controller-manager": "",
    "system:kube-scheduler": "",
    "system:solo": "system:masters",  # simulates nodes and serves the test's calls
    **{_ACCOUNT + (entry.account or name): _ACCOUNT_GROUPS for name, entry in ENTRIES.items()},
}


class StaticToken:
    """A token that never expires, as `kubeclient.rest.TokenProvider`."""

    def __init__(self, token: str) -> None:
        self._token = token

    async def token(self) -> str:
        return self._token

    def refused(self, token: str) -> None:
        pass


class ControlPlane:
    """All control-plane components in one process. Call `start` once, then `listen` in each fork.

    Private keys are written to the given directory, so only its owner may have access.
    """

    def __init__(self, folder: Path, clock: Clock, kept: BootstrapCache | None = None) -> None:
        """`cache` was saved by an earlier start; see `bootstrap_cache.py`."""
        self.folder = folder
        self.kept = kept
        self.clock = clock
        self._rng = system_rng()
        self._tokens = {name: self._rng.getrandbits(128).to_bytes(16, "big").hex() for name in USERS}
        self._server: PreparedServer
        #: The middleware that handles all requests of external clients.
        self.door: FaultInjector

    async def start(self) -> None:
        """Starts everything except the public port. Returns once the components have read the initial objects."""
        loop = cluster_loop()
        issuer = CertificateAuthority.create("kubernetes")
        names = ["localhost", "*.default.svc"]  # the latter for webhooks behind a Service
        pairs = {
            "ca": issuer.pair(),
            "server": issuer.issue("kube-apiserver", dns=names, ips=[ADDRESS], usages=Usage.SERVER),
            "admin": issuer.issue("kubernetes-admin", organizations=["system:masters"]),
            "sa": issuer.issue("service-accounts"),  # RSA would take 100 ms
        }
        for name, pair in pairs.items():  # `KeyPair.write` would wait for the disk, but these end with the process
            (self.folder / f"{name}.crt").write_bytes(pair.certificate)
            (self.folder / f"{name}.key").write_bytes(pair.key)
        self.write_tokens()
        objects = bootstrap_cache.restore(self.kept)
        machine = StoreMachine()
        fill(machine, bootstrap_cache.with_timestamps(objects, self.clock.now()))
        start_datastore(loop, self.clock, self._rng, machine)
        app = await self.start_apiserver(options.parse(self._flags()), 6443, bool(objects))
        if not objects:
            await self.grant_controllers()
            # Creates the StorageClass that claims get by default.
            client = self.client("system:solo")
            metadata = {"name": "standard", "annotations": {DEFAULT_CLASS: "true"}}
            storage = {"metadata": metadata, **local_path_volumes.STORAGE_CLASS}
            await client.create(CLASSES, storage)
            service_cidr = await client.get(f"{SERVICE_CIDRS}/kubernetes")
            meta = Meta("kubernetes", uid=service_cidr["metadata"]["uid"])
            # Otherwise the controller would write these at every start.
            for patch in readiness_patches(meta, [], self.clock.now()):
                await client.patch(patch.path, patch.body)
            self.kept = await bootstrap_cache.capture(f"http://{STORE}:2379", self.clock)
        directory = self.folder
        ca = directory / "ca.crt"
        accounts = f"--root-ca-file={ca}", f"--service-account-private-key-file={directory / 'sa.key'}"
        signing = f"--cluster-signing-cert-file={ca}", f"--cluster-signing-key-file={directory / 'ca.key'}"
        self.start_controllers([*accounts, *signing])
        await self.start_scheduler()
        files = directory / "server.crt", directory / "server.key", [ca]
        self.door = FaultInjector(app, lambda: machine.space.revision)
        self._server = PreparedServer(self.door, ADDRESS, 0, *files, clock=self.clock, any_certificate=True)
        self._server.prepare()
        self.door.connections = self._server.state.connections

    async def start_apiserver(self, chosen: options.Options, port: int, has_objects: bool) -> App:
        """Starts the apiserver and returns its ASGI application once it is ready.

        `port` is the port for external clients. `has_objects` means that the datastore is already populated.
        """
        loop = cluster_loop()
        assembly = ServerComponents(chosen, self.clock)
        assembly.start()
        await assembly.loaded()
        loop.offer(APISERVER, HttpServer(assembly.app, ADDRESS, 0, clock=self.clock).protocols())
        spawn(assembly.bootstrap(port, are_there=has_objects), "bootstrap")
        await assembly.ready.wait()
        return assembly.app

    async def listen(self) -> int:
        """Starts to serve clients. Returns the port."""
        await self._server.start()
        return self._server.port

    def client(self, name: str) -> RestClient:
        """A client that acts as `name`, one of USERS."""
        client = RestClient(KubeConfig(f"http://{APISERVER}", token=self._tokens[name]), name, self.clock)
        client.streams_lists = True  # half of all requests until the cluster is ready would be lists
        client.rests = False  # or `settle` and `advance` would return before garbage is collected
        return client

    def write_tokens(self, others: str = "") -> Path:
        """Writes the --token-auth-file with the internal users and the lines `others`. Returns its path."""
        lines = [f'{self._tokens[name]},{name},{name},"{groups}"\n' for name, groups in USERS.items()]
        file = self.folder / "tokens.csv"
        file.write_text("".join([*lines, others]))
        return file

    def _flags(self) -> list[str]:
        directory = self.folder
        return [
            f"--etcd-servers=http://{STORE}:2379",
            f"--bind-address={ADDRESS}",
            f"--tls-cert-file={directory / 'server.crt'}",
            f"--tls-private-key-file={directory / 'server.key'}",
            f"--client-ca-file={directory / 'ca.crt'}",
            f"--token-auth-file={directory / 'tokens.csv'}",
            "--service-cluster-ip-range=10.96.0.0/16",
            "--kubelet-preferred-address-types=InternalIP",
            "--service-account-issuer=https://kubernetes.default.svc.cluster.local",
            f"--service-account-key-file={directory / 'sa.crt'}",
            f"--service-account-signing-key-file={directory / 'sa.key'}",
        ]

    async def grant_controllers(self) -> None:
        """Creates the additional RBAC objects that the controllers need."""
        client = self.client("system:solo")
        for path, body in additions((await client.get(ROLES))["items"], {}):
            await client.create(path, body)

    def start_controllers(self, arguments: list[str]) -> None:
        """Starts the controller manager with the command-line flags `arguments`."""
        values = flags().parse(arguments)
        shared = self.client("system:kube-controller-manager")

        def of_account(name: str) -> RestClient:
            return shared.with_tokens(StaticToken(self._tokens[_ACCOUNT + name]))

        manager = ControllerManager(values, shared, self.clock, of_account)
        for runner in manager.runners:
            runner.longest_rest = 0.0  # tests would mistake a pause for a settled cluster
        spawn(manager.run(), "controllers")

    async def start_scheduler(self) -> None:
        from scheduler.binding import SchedulerClient  # not every cluster has a scheduler
        from scheduler.service import SchedulerService

        client = self.client("system:kube-scheduler")
        recorder = SeriesRecorder(client, "default-scheduler", self.clock)
        informers = InformerFactory(client, self.clock, recorder)
        rng = seeded(self._rng.getrandbits(64))
        scheduler = SchedulerService(
            informers, SchedulerClient(client, {"default-scheduler": recorder}), self.clock, rng
        )
        spawn(informers.run(), "the scheduler's informers")
        spawn(recorder.run(), "the scheduler's events")
        await informers.synced()
        spawn(restart_on_failure(scheduler.run, "scheduling", self.clock), "scheduler")


class PreparedServer(HttpsServer):
    """An HTTPS server that sets up everything except its port before the fork, so that forks share it."""

    def prepare(self) -> None:
        self._prepared = super().protocols()

    def protocols(self) -> Callable[[], asyncio.Protocol]:
        return self._prepared


def freeze_gc() -> None:
    """Freezes all current objects before a fork, so that garbage collection does not copy shared pages."""
    gc.freeze()
    gc.enable()
    gc.set_threshold(COLLECT_AFTER)
