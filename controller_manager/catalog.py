"""All controllers under upstream's names, and how each is created."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from component_base.clock import Clock
from component_base.flags import Values, fail
from component_base.jwt import load_private_key
from component_base.pki import CertificateAuthority
from component_base.rng import system_rng
from component_base.tasks import clock_changed, first_of, spawn
from controller_manager import protection
from controller_manager.admission_policies.controller import PolicyStatusController
from controller_manager.bootstrap_tokens import OFF_BY_DEFAULT, BootstrapSigner, TokenCleaner
from controller_manager.certificates.approval import SIGNERS, ApprovalController
from controller_manager.certificates.root_ca import RootCaPublisher, TrustBundlePublisher
from controller_manager.certificates.signing import POD_REQUESTS, RequestCleaner, SigningController
from controller_manager.cronjob.controller import CronJobController
from controller_manager.daemonset.controller import DaemonSetController
from controller_manager.deployment.controller import DeploymentController
from controller_manager.disruption.controller import DisruptionController
from controller_manager.endpointslice.controller import EndpointSliceController
from controller_manager.endpointslice.endpoints import EndpointsController
from controller_manager.endpointslice.mirroring import EndpointSliceMirroringController
from controller_manager.endpointslice.node_servers import NodeServersController
from controller_manager.garbage_collector.controller import GarbageCollector
from controller_manager.gateway.controller import GatewayController
from controller_manager.horizontalpodautoscaler.controller import AutoscalerSettings, HorizontalPodAutoscalerController
from controller_manager.horizontalpodautoscaler.replicas import Patience
from controller_manager.ingress.controller import IngressController
from controller_manager.job.controller import JobController, TtlAfterFinishedController
from controller_manager.load_balancer.controller import LoadBalancerController
from controller_manager.namespace.controller import NamespaceController
from controller_manager.node.eviction import DeviceTaintEvictionController, TaintEvictionController
from controller_manager.node.ipam import NodeIpamController
from controller_manager.node.lifecycle import NodeLifecycleController
from controller_manager.node.object_ttl import ObjectTtlController
from controller_manager.node.pod_gc import PodGcController
from controller_manager.node.zones import Rates
from controller_manager.replicaset.controller import REPLICATION_CONTROLLERS, ReplicaSetController
from controller_manager.resource_quota import ResourceQuotaController
from controller_manager.resourceclaim.controller import ResourceClaimController
from controller_manager.service_cidrs import ServiceCidrController
from controller_manager.serviceaccount.tokens import ServiceAccountsController, TokensController
from controller_manager.statefulset.controller import StatefulSetController
from controller_manager.storage_version_migration import StorageVersionMigrator
from controller_manager.volumes.attach import AttachDetachController
from controller_manager.volumes.claims import EphemeralVolumeController, ExpandController, PersistentVolumeBinder
from controller_manager.volumes.node_folders import NodeFolderProvisioner
from kubeclient.agreements.load_balancers import Pool
from kubeclient.agreements.node_folders import PROVISIONER
from kubeclient.agreements.routes import NAMESPACE
from kubeclient.events import EventRecorder
from kubeclient.executor import Executor
from kubeclient.informer import Informers
from kubeclient.rest import RestClient
from kubeclient.runner import Controller, ControllerRunner, Syncer

PROGRAM = "controller_manager"
#: A recorder tries for two minutes to write an event.
TELLING_SECONDS = 150.0
#: Workers where each node or pod is a key: hundreds come at once, and a busy apiserver takes a second for each.
MANY = 32


@dataclass(frozen=True, slots=True)
class Parts:
    """The flags, API client, informers, clock and event recorder passed to a controller's constructor."""

    values: Values
    client: RestClient
    informers: Informers
    clock: Clock
    recorder: EventRecorder


#: Returns None if the flags leave this controller nothing to do.
Build = Callable[[Parts], Controller | Syncer | None]


@dataclass(frozen=True, slots=True)
class Launch:
    """A controller's constructor, worker count, ServiceAccount and event source."""

    build: Build
    #: A number, or the name of the flag that holds it.
    workers: int | str = 5
    #: Its ServiceAccount in kube-system, to which upstream's role is bound; the controller's name unless given.
    account: str = ""
    #: The source of its events in upstream; the controller's name unless given.
    events: str = ""


def _plain(kind: Callable[[Informers], Controller | Syncer]) -> Build:
    """Returns a builder for a controller that needs only informers."""
    return lambda parts: kind(parts.informers)


def _asking(kind: Callable[[Informers, RestClient], Controller | Syncer]) -> Build:
    """Returns a builder for a controller that also needs an API client."""
    return lambda parts: kind(parts.informers, parts.client)


def _ipam(parts: Parts) -> Controller | None:
    values = parts.values
    if not values["allocate-node-cidrs"]:
        return None
    if not values["cluster-cidr"]:
        fail(PROGRAM, "--cluster-cidr is required with --allocate-node-cidrs")
    single, four, six = (values[f"node-cidr-mask-size{end}"] for end in ("", "-ipv4", "-ipv6"))
    if single and "," in values["cluster-cidr"]:
        fail(PROGRAM, "--node-cidr-mask-size: with two ranges, use --node-cidr-mask-size-ipv4 and -ipv6")
    masks = {4: single or four, 6: single or six}
    try:
        return NodeIpamController(parts.informers, values["cluster-cidr"], masks, values["service-cluster-ip-range"])
    except ValueError as error:
        fail(PROGRAM, f"--cluster-cidr or --service-cluster-ip-range: {error}")


def _lifecycle(parts: Parts) -> Controller:
    values = parts.values
    grace, startup = values["node-monitor-grace-period"], values["node-startup-grace-period"]
    usual, slow = values["node-eviction-rate"], values["secondary-node-eviction-rate"]
    rates = Rates(usual, slow, values["unhealthy-zone-threshold"], values["large-cluster-size-threshold"])
    return NodeLifecycleController(parts.informers, parts.clock, grace, startup, rates, parts.client)


def _root_ca(parts: Parts, publisher: type[RootCaPublisher | TrustBundlePublisher]) -> Controller | None:
    if not parts.values["root-ca-file"]:
        return None
    return publisher(parts.informers, content_of(parts.values, "root-ca-file").decode())


def _tokens(parts: Parts) -> Controller | None:
    path = parts.values["service-account-private-key-file"]
    if not path:
        return None
    try:
        key = load_private_key(path)
    except (OSError, ValueError) as error:
        fail(PROGRAM, f"--service-account-private-key-file: {error}")
    ca_bundle = content_of(parts.values, "root-ca-file") if parts.values["root-ca-file"] else b""
    with_token = "kube-system/default" if parts.values["classic-tokens"] else ""
    return TokensController(parts.informers, parts.client, key, ca_bundle, system_rng(), with_token)


def _signing(parts: Parts) -> Syncer | None:
    """Builds the CSR signer, with one CA for all signer names or one each. A signer without a CA signs nothing."""
    values = parts.values
    general = _authority(values, "cluster-signing")
    own = {signer: _authority(values, f"cluster-signing-{short}") for short, signer in SIGNERS.items()}
    signer_cas = {signer: ca for signer, ca in own.items() if ca is not None}
    if general is not None and signer_cas:
        fail(PROGRAM, "--cluster-signing-cert-file: give it alone, or --cluster-signing-SIGNER-cert-file for each")
    if general is not None:
        signer_cas = dict.fromkeys(own, general)
    if not signer_cas:
        return None
    return SigningController(parts.informers, parts.client, signer_cas, values["cluster-signing-duration"])


def _autoscaler(parts: Parts) -> Syncer:
    values, start = parts.values, "horizontal-pod-autoscaler"
    startup_delays = Patience(values[f"{start}-cpu-initialization-period"], values[f"{start}-initial-readiness-delay"])
    stabilization, tolerance = values[f"{start}-downscale-stabilization"], values[f"{start}-tolerance"]
    settings = AutoscalerSettings(values[f"{start}-sync-period"], stabilization, tolerance, startup_delays)
    return HorizontalPodAutoscalerController(parts.informers, parts.client, parts.recorder, settings)


def _load_balancer(parts: Parts) -> Controller:
    given = parts.values["load-balancer-pool"]
    try:
        return LoadBalancerController(parts.informers, Pool(given) if given else None)
    except ValueError as error:
        fail(PROGRAM, f"--load-balancer-pool: {error}")


def _gateway(parts: Parts) -> Controller:
    """Only our own load balancer without a pool gives several Services the same addresses."""
    pool, controllers = parts.values["load-balancer-pool"], chosen(parts.values["controllers"])
    is_shared = not pool and "load-balancer-controller" in controllers
    return GatewayController(parts.informers, parts.client, parts.clock, is_shared=is_shared)


def _authority(values: Values, prefix: str) -> CertificateAuthority | None:
    certificate, key = values[f"{prefix}-cert-file"], values[f"{prefix}-key-file"]
    if not certificate and not key:
        return None
    if not certificate or not key:
        fail(PROGRAM, f"--{prefix}-cert-file and --{prefix}-key-file belong together; give both")
    try:
        return CertificateAuthority.load(Path(certificate), Path(key))
    except (OSError, ValueError) as error:
        fail(PROGRAM, f"--{prefix}-cert-file: {error}")


def content_of(values: Values, flag: str) -> bytes:
    """Returns the contents of the file that a flag names. Exits if it cannot be read."""
    try:
        return Path(values[flag]).read_bytes()
    except OSError as error:
        fail(PROGRAM, f"--{flag}: {values[flag]}: {error.strerror}")


ENTRIES: dict[str, Launch] = {
    "serviceaccount-token-controller": Launch(_tokens),
    "serviceaccount-controller": Launch(_plain(ServiceAccountsController), account="service-account-controller"),
    "root-ca-certificate-publisher-controller": Launch(
        lambda p: _root_ca(p, RootCaPublisher), account="root-ca-cert-publisher"
    ),
    "kube-apiserver-serving-clustertrustbundle-publisher-controller": Launch(
        lambda p: _root_ca(p, TrustBundlePublisher), 1, account="kube-apiserver-serving-clustertrustbundle-publisher"
    ),
    "endpoints-controller": Launch(
        _plain(EndpointsController),
        "concurrent-endpoint-syncs",
        account="endpoint-controller",
        events="endpoint-controller",
    ),
    "endpointslice-controller": Launch(
        _plain(EndpointSliceController), "concurrent-endpoint-syncs", events="endpoint-slice-controller"
    ),
    # Upstream does not have these five.
    "cluster-dns-controller": Launch(_plain(NodeServersController), 1, account="endpointslice-controller"),
    "load-balancer-controller": Launch(_load_balancer, 1, events="service-controller"),
    "ingress-controller": Launch(_plain(IngressController), 1),
    "ingress-endpoints-controller": Launch(
        lambda p: NodeServersController(p.informers, NAMESPACE, ()), 1, account="endpointslice-controller"
    ),
    "gateway-controller": Launch(_gateway, 1),
    "endpointslice-mirroring-controller": Launch(
        _plain(EndpointSliceMirroringController), account="endpointslicemirroring-controller"
    ),
    "replicaset-controller": Launch(_plain(ReplicaSetController), "concurrent-replicaset-syncs"),
    "replicationcontroller-controller": Launch(
        lambda p: ReplicaSetController(p.informers, REPLICATION_CONTROLLERS),
        account="replication-controller",
        events="replication-controller",
    ),
    "deployment-controller": Launch(_plain(DeploymentController), "concurrent-deployment-syncs"),
    "daemonset-controller": Launch(
        _plain(DaemonSetController), "concurrent-daemonset-syncs", account="daemon-set-controller"
    ),
    "statefulset-controller": Launch(_plain(StatefulSetController), "concurrent-statefulset-syncs"),
    "disruption-controller": Launch(_asking(DisruptionController), events="controllermanager"),
    "job-controller": Launch(_plain(JobController), "concurrent-job-syncs"),
    "cronjob-controller": Launch(_plain(CronJobController), "concurrent-cron-job-syncs"),
    "ttl-after-finished-controller": Launch(_plain(TtlAfterFinishedController)),
    "horizontal-pod-autoscaler-controller": Launch(
        _autoscaler,
        "concurrent-horizontal-pod-autoscaler-syncs",
        account="horizontal-pod-autoscaler",
        events="horizontal-pod-autoscaler",
    ),
    "namespace-controller": Launch(_asking(NamespaceController), "concurrent-namespace-syncs"),
    "garbage-collector-controller": Launch(
        lambda p: GarbageCollector(p.client, p.clock, p.recorder, p.informers),
        "concurrent-gc-syncs",
        account="generic-garbage-collector",
    ),
    "node-ipam-controller": Launch(_ipam, MANY, account="node-controller", events="cidrAllocator"),
    "node-lifecycle-controller": Launch(_lifecycle, MANY, account="node-controller", events="node-controller"),
    "ttl-controller": Launch(_plain(ObjectTtlController)),
    "taint-eviction-controller": Launch(_plain(TaintEvictionController), MANY, account="node-controller"),
    "device-taint-eviction-controller": Launch(
        _plain(DeviceTaintEvictionController), "concurrent-device-taint-eviction-syncs"
    ),
    "pod-garbage-collector-controller": Launch(
        lambda p: PodGcController(p.informers, p.client, p.values["terminated-pod-gc-threshold"]),
        1,
        account="pod-garbage-collector",
    ),
    "persistentvolumeclaim-protection-controller": Launch(
        _asking(protection.ClaimProtectionController), account="pvc-protection-controller"
    ),
    "persistentvolume-binder-controller": Launch(
        _plain(PersistentVolumeBinder), account="persistent-volume-binder", events="persistentvolume-controller"
    ),
    "resourceclaim-controller": Launch(
        _plain(ResourceClaimController), MANY, account="resource-claim-controller", events="resource_claim"
    ),
    "ephemeral-volume-controller": Launch(_plain(EphemeralVolumeController), events="ephemeral_volume"),
    "persistentvolume-attach-detach-controller": Launch(
        _plain(AttachDetachController), account="attachdetach-controller", events="attachdetach-controller"
    ),
    "persistentvolume-expander-controller": Launch(
        _plain(ExpandController), 1, account="expand-controller", events="volume_expand"
    ),
    # Upstream does not have this one.
    "node-folder-provisioner-controller": Launch(
        _plain(NodeFolderProvisioner), account="node-folder-provisioner", events=PROVISIONER
    ),
    "persistentvolume-protection-controller": Launch(
        _plain(protection.VolumeProtectionController), 1, account="pv-protection-controller"
    ),
    "volumeattributesclass-protection-controller": Launch(_plain(protection.AttributesClassProtectionController), 1),
    "service-cidr-controller": Launch(
        lambda p: ServiceCidrController(p.informers, p.client, p.clock), 1, account="service-cidrs-controller"
    ),
    "storage-version-migrator-controller": Launch(lambda p: StorageVersionMigrator(p.informers, p.client, p.clock)),
    "resourcequota-controller": Launch(_asking(ResourceQuotaController)),
    "certificatesigningrequest-approving-controller": Launch(
        _asking(ApprovalController), account="certificate-controller"
    ),
    "certificatesigningrequest-signing-controller": Launch(_signing, account="certificate-controller"),
    "certificatesigningrequest-cleaner-controller": Launch(_plain(RequestCleaner), 1, account="certificate-controller"),
    "podcertificaterequest-cleaner-controller": Launch(
        lambda p: RequestCleaner(p.informers, POD_REQUESTS), 1, account="podcertificaterequestcleaner"
    ),
    "validatingadmissionpolicy-status-controller": Launch(_asking(PolicyStatusController)),
    "bootstrap-signer-controller": Launch(_asking(BootstrapSigner), 1, account="bootstrap-signer"),
    "token-cleaner-controller": Launch(_plain(TokenCleaner), 1, account="token-cleaner"),
}


def chosen(wanted: tuple[str, ...]) -> list[str]:
    """Returns the controllers that --controllers enables; * omits those off by default. Exits on an unknown name."""
    named = {name.removeprefix("-") for name in wanted} - {"*"}
    if unknown := named - ENTRIES.keys():
        fail(PROGRAM, f"--controllers: {min(unknown)!r} is no controller; there are {', '.join(sorted(ENTRIES))}")
    on = ENTRIES.keys() - OFF_BY_DEFAULT if "*" in wanted else set()
    return [name for name in ENTRIES if f"-{name}" not in wanted and (name in on or name in wanted)]


class Manager:
    """Creates the enabled controllers and runs them with shared informers."""

    def __init__(
        self, values: Values, client: RestClient, clock: Clock, of_account: Callable[[str], RestClient] | None = None
    ) -> None:
        """`of_account` returns the client with which an account of kube-system writes; reads always use `client`."""
        self._recorders = [EventRecorder(client, "controllermanager", "", clock)]
        self._informers = Informers(client, clock, self._recorders[0])
        self.runners: list[ControllerRunner] = []
        #: Those that watch kinds which come and go.
        self._followers: list[GarbageCollector | GatewayController] = []
        for name in chosen(values["controllers"]):
            entry = ENTRIES[name]
            own = client if of_account is None else of_account(entry.account or name)
            recorder = EventRecorder(own, entry.events or name, "", clock)
            controller = entry.build(Parts(values, own, self._informers, clock, recorder))
            if controller is None:
                continue
            if isinstance(controller, GarbageCollector | GatewayController):
                self._followers.append(controller)
            workers = entry.workers if isinstance(entry.workers, int) else int(values[entry.workers])
            self._recorders.append(recorder)
            executor = Executor(own, self._informers, recorder, clock)
            self.runners.append(ControllerRunner(controller, executor, clock, workers))

    async def run(self) -> None:
        recorder_tasks = [spawn(recorder.run(), "events") for recorder in self._recorders]
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._informers.run())
                await self._informers.synced()
                for follower in self._followers:
                    group.create_task(follower.follow_kinds())
                for runner in self.runners:
                    group.create_task(runner.run())
        finally:
            # After a host's sleep its network may return later than the time: events wait longer than controllers run.
            for task in recorder_tasks:
                asyncio.get_running_loop().call_later(TELLING_SECONDS, task.cancel)


async def control(make: Callable[[], Manager], clock: Clock) -> None:
    """Runs the controllers forever, and restarts them when the system clock jumps, since they keep wall-clock times."""
    while True:
        await first_of(make().run(), clock_changed(clock))
