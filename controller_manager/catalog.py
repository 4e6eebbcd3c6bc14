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
from controller_manager import storage_protection
from controller_manager.admission_policies.controller import PolicyStatusController
from controller_manager.bootstrap_tokens import OFF_BY_DEFAULT, BootstrapSigner, TokenCleaner
from controller_manager.certificates.approval import SIGNERS, ApprovalController
from controller_manager.certificates.root_ca import RootCaPublisher, TrustBundlePublisher
from controller_manager.certificates.signing import POD_REQUESTS, CsrCleaner, SigningController
from controller_manager.cronjob.controller import CronJobController
from controller_manager.daemonset.controller import DaemonSetController
from controller_manager.deployment.controller import DeploymentController
from controller_manager.disruption.controller import DisruptionController
from controller_manager.endpointslice.controller import EndpointSliceController
from controller_manager.endpointslice.endpoints import EndpointsController
from controller_manager.endpointslice.host_endpoints import HostEndpointsController
from controller_manager.endpointslice.mirroring import EndpointSliceMirroringController
from controller_manager.garbage_collector.controller import GarbageCollector
from controller_manager.gateway.controller import GatewayController
from controller_manager.horizontalpodautoscaler.controller import AutoscalerSettings, HorizontalPodAutoscalerController
from controller_manager.horizontalpodautoscaler.replica_calculator import StartupDelays
from controller_manager.ingress.controller import IngressController
from controller_manager.job.controller import JobController, TtlAfterFinishedController
from controller_manager.load_balancer.controller import LoadBalancerController
from controller_manager.namespace.controller import NamespaceController
from controller_manager.node.eviction_rate import EvictionRates
from controller_manager.node.ipam import NodeIpamController
from controller_manager.node.lifecycle import NodeLifecycleController
from controller_manager.node.object_ttl import ObjectTtlController
from controller_manager.node.pod_gc import PodGcController
from controller_manager.node.taint_eviction import DeviceTaintEvictionController, TaintEvictionController
from controller_manager.replicaset.controller import REPLICATION_CONTROLLERS, ReplicaSetController
from controller_manager.resource_quota import ResourceQuotaController
from controller_manager.resourceclaim.controller import ResourceClaimController
from controller_manager.service_cidrs import ServiceCidrController
from controller_manager.serviceaccount.tokens import ServiceAccountsController, TokensController
from controller_manager.statefulset.controller import StatefulSetController
from controller_manager.storage_version_migration import StorageVersionMigrator
from controller_manager.volumes.attach_detach import AttachDetachController
from controller_manager.volumes.claims import EphemeralVolumeController, ExpandController, PersistentVolumeBinder
from controller_manager.volumes.local_path_provisioner import LocalPathProvisioner
from kubeclient.contracts.load_balancers import LoadBalancerIPPool
from kubeclient.contracts.local_path_volumes import PROVISIONER
from kubeclient.contracts.routes import NAMESPACE
from kubeclient.events import EventRecorder
from kubeclient.executor import PlanExecutor
from kubeclient.informer import InformerFactory
from kubeclient.rest import RestClient
from kubeclient.runner import Controller, ControllerRunner, ImperativeController

PROGRAM = "controller_manager"
#: An event recorder retries a write for two minutes.
EVENT_FLUSH_SECONDS = 150.0
#: Worker count for controllers keyed by node or pod: hundreds of keys arrive at once, and a busy apiserver takes a
#: second for each.
MANY_WORKERS = 32


@dataclass(frozen=True, slots=True)
class ControllerContext:
    """The flags, API client, informers, clock and event recorder passed to a controller's constructor."""

    values: Values
    client: RestClient
    informers: InformerFactory
    clock: Clock
    recorder: EventRecorder


#: Returns None if the flags leave this controller nothing to do.
Build = Callable[[ControllerContext], Controller | ImperativeController | None]


@dataclass(frozen=True, slots=True)
class ControllerDescriptor:
    """A controller's constructor, worker count, ServiceAccount and event source."""

    build: Build
    #: A number, or the name of the flag that holds it.
    workers: int | str = 5
    #: Its ServiceAccount in kube-system, to which upstream's role is bound; the controller's name unless given.
    account: str = ""
    #: The source of its events in upstream; the controller's name unless given.
    events: str = ""


def _with_informers(kind: Callable[[InformerFactory], Controller | ImperativeController]) -> Build:
    """Returns a builder for a controller that needs only informers."""
    return lambda parts: kind(parts.informers)


def _with_client(kind: Callable[[InformerFactory, RestClient], Controller | ImperativeController]) -> Build:
    """Returns a builder for a controller that also needs an API client."""
    return lambda parts: kind(parts.informers, parts.client)


def _ipam(parts: ControllerContext) -> Controller | None:
    values = parts.values
    if not values["allocate-node-cidrs"]:
        return None
    if not values["cluster-cidr"]:
        fail(PROGRAM, "--cluster-cidr is required with --allocate-node-cidrs")
    single = values["node-cidr-mask-size"]
    four = values["node-cidr-mask-size-ipv4"]
    six = values["node-cidr-mask-size-ipv6"]
    if single and "," in values["cluster-cidr"]:
        fail(PROGRAM, "--node-cidr-mask-size: in a dual-stack cluster, use --node-cidr-mask-size-ipv4 and -ipv6")
    masks = {4: single or four, 6: single or six}
    try:
        return NodeIpamController(parts.informers, values["cluster-cidr"], masks, values["service-cluster-ip-range"])
    except ValueError as error:
        fail(PROGRAM, f"--cluster-cidr or --service-cluster-ip-range: {error}")


def _lifecycle(parts: ControllerContext) -> Controller:
    values = parts.values
    grace, startup = values["node-monitor-grace-period"], values["node-startup-grace-period"]
    usual, slow = values["node-eviction-rate"], values["secondary-node-eviction-rate"]
    rates = EvictionRates(usual, slow, values["unhealthy-zone-threshold"], values["large-cluster-size-threshold"])
    return NodeLifecycleController(parts.informers, parts.clock, grace, startup, rates, parts.client)


def _root_ca(parts: ControllerContext, publisher: type[RootCaPublisher | TrustBundlePublisher]) -> Controller | None:
    if not parts.values["root-ca-file"]:
        return None
    return publisher(parts.informers, read_flag_file(parts.values, "root-ca-file").decode())


def _tokens(parts: ControllerContext) -> Controller | None:
    path = parts.values["service-account-private-key-file"]
    if not path:
        return None
    try:
        key = load_private_key(path)
    except (OSError, ValueError) as error:
        fail(PROGRAM, f"--service-account-private-key-file: {error}")
    ca_bundle = read_flag_file(parts.values, "root-ca-file") if parts.values["root-ca-file"] else b""
    with_token = "kube-system/default" if parts.values["classic-tokens"] else ""
    return TokensController(parts.informers, parts.client, key, ca_bundle, system_rng(), with_token)


def _signing(parts: ControllerContext) -> ImperativeController | None:
    """Builds the CSR signer, with one CA for all signer names or one each. A signer without a CA signs nothing."""
    values = parts.values
    general = _load_ca(values, "cluster-signing")
    own = {signer: _load_ca(values, f"cluster-signing-{short}") for short, signer in SIGNERS.items()}
    signer_cas = {signer: ca for signer, ca in own.items() if ca is not None}
    if general is not None and signer_cas:
        fail(PROGRAM, "--cluster-signing-cert-file: cannot be combined with --cluster-signing-SIGNER-cert-file")
    if general is not None:
        signer_cas = dict.fromkeys(own, general)
    if not signer_cas:
        return None
    return SigningController(parts.informers, parts.client, signer_cas, values["cluster-signing-duration"])


def _autoscaler(parts: ControllerContext) -> ImperativeController:
    values = parts.values
    startup_delays = StartupDelays(
        values["horizontal-pod-autoscaler-cpu-initialization-period"],
        values["horizontal-pod-autoscaler-initial-readiness-delay"],
    )
    settings = AutoscalerSettings(
        values["horizontal-pod-autoscaler-sync-period"],
        values["horizontal-pod-autoscaler-downscale-stabilization"],
        values["horizontal-pod-autoscaler-tolerance"],
        startup_delays,
    )
    return HorizontalPodAutoscalerController(parts.informers, parts.client, parts.recorder, settings)


def _load_balancer(parts: ControllerContext) -> Controller:
    given = parts.values["load-balancer-pool"]
    try:
        return LoadBalancerController(parts.informers, LoadBalancerIPPool(given) if given else None)
    except ValueError as error:
        fail(PROGRAM, f"--load-balancer-pool: {error}")


def _gateway(parts: ControllerContext) -> Controller:
    """Builds the Gateway controller. Services share IPs only with the built-in load balancer without an IP pool."""
    pool, controllers = parts.values["load-balancer-pool"], enabled_controllers(parts.values["controllers"])
    is_shared = not pool and "load-balancer-controller" in controllers
    return GatewayController(parts.informers, parts.client, parts.clock, is_shared=is_shared)


def _load_ca(values: Values, prefix: str) -> CertificateAuthority | None:
    certificate, key = values[f"{prefix}-cert-file"], values[f"{prefix}-key-file"]
    if not certificate and not key:
        return None
    if not certificate or not key:
        fail(PROGRAM, f"--{prefix}-cert-file and --{prefix}-key-file must be specified together")
    try:
        return CertificateAuthority.load(Path(certificate), Path(key))
    except (OSError, ValueError) as error:
        fail(PROGRAM, f"--{prefix}-cert-file: {error}")


def read_flag_file(values: Values, flag: str) -> bytes:
    """Returns the contents of the file that a flag names. Exits if it cannot be read."""
    try:
        return Path(values[flag]).read_bytes()
    except OSError as error:
        fail(PROGRAM, f"--{flag}: {values[flag]}: {error.strerror}")


ENTRIES: dict[str, ControllerDescriptor] = {
    "serviceaccount-token-controller": ControllerDescriptor(_tokens),
    "serviceaccount-controller": ControllerDescriptor(
        _with_informers(ServiceAccountsController), account="service-account-controller"
    ),
    "root-ca-certificate-publisher-controller": ControllerDescriptor(
        lambda p: _root_ca(p, RootCaPublisher), account="root-ca-cert-publisher"
    ),
    "kube-apiserver-serving-clustertrustbundle-publisher-controller": ControllerDescriptor(
        lambda p: _root_ca(p, TrustBundlePublisher), 1, account="kube-apiserver-serving-clustertrustbundle-publisher"
    ),
    "endpoints-controller": ControllerDescriptor(
        _with_informers(EndpointsController),
        "concurrent-endpoint-syncs",
        account="endpoint-controller",
        events="endpoint-controller",
    ),
    "endpointslice-controller": ControllerDescriptor(
        _with_informers(EndpointSliceController), "concurrent-endpoint-syncs", events="endpoint-slice-controller"
    ),
    # Upstream does not have these five.
    "cluster-dns-controller": ControllerDescriptor(
        _with_informers(HostEndpointsController), 1, account="endpointslice-controller"
    ),
    "load-balancer-controller": ControllerDescriptor(_load_balancer, 1, events="service-controller"),
    "ingress-controller": ControllerDescriptor(_with_informers(IngressController), 1),
    "ingress-endpoints-controller": ControllerDescriptor(
        lambda p: HostEndpointsController(p.informers, NAMESPACE, ()), 1, account="endpointslice-controller"
    ),
    "gateway-controller": ControllerDescriptor(_gateway, 1),
    "endpointslice-mirroring-controller": ControllerDescriptor(
        _with_informers(EndpointSliceMirroringController), account="endpointslicemirroring-controller"
    ),
    "replicaset-controller": ControllerDescriptor(_with_informers(ReplicaSetController), "concurrent-replicaset-syncs"),
    "replicationcontroller-controller": ControllerDescriptor(
        lambda p: ReplicaSetController(p.informers, REPLICATION_CONTROLLERS),
        account="replication-controller",
        events="replication-controller",
    ),
    "deployment-controller": ControllerDescriptor(_with_informers(DeploymentController), "concurrent-deployment-syncs"),
    "daemonset-controller": ControllerDescriptor(
        _with_informers(DaemonSetController), "concurrent-daemonset-syncs", account="daemon-set-controller"
    ),
    "statefulset-controller": ControllerDescriptor(
        _with_informers(StatefulSetController), "concurrent-statefulset-syncs"
    ),
    "disruption-controller": ControllerDescriptor(_with_client(DisruptionController), events="controllermanager"),
    "job-controller": ControllerDescriptor(_with_informers(JobController), "concurrent-job-syncs"),
    "cronjob-controller": ControllerDescriptor(_with_informers(CronJobController), "concurrent-cron-job-syncs"),
    "ttl-after-finished-controller": ControllerDescriptor(_with_informers(TtlAfterFinishedController)),
    "horizontal-pod-autoscaler-controller": ControllerDescriptor(
        _autoscaler,
        "concurrent-horizontal-pod-autoscaler-syncs",
        account="horizontal-pod-autoscaler",
        events="horizontal-pod-autoscaler",
    ),
    "namespace-controller": ControllerDescriptor(_with_client(NamespaceController), "concurrent-namespace-syncs"),
    "garbage-collector-controller": ControllerDescriptor(
        lambda p: GarbageCollector(p.client, p.clock, p.recorder, p.informers),
        "concurrent-gc-syncs",
        account="generic-garbage-collector",
    ),
    "node-ipam-controller": ControllerDescriptor(
        _ipam, MANY_WORKERS, account="node-controller", events="cidrAllocator"
    ),
    "node-lifecycle-controller": ControllerDescriptor(
        _lifecycle, MANY_WORKERS, account="node-controller", events="node-controller"
    ),
    "ttl-controller": ControllerDescriptor(_with_informers(ObjectTtlController)),
    "taint-eviction-controller": ControllerDescriptor(
        _with_informers(TaintEvictionController), MANY_WORKERS, account="node-controller"
    ),
    "device-taint-eviction-controller": ControllerDescriptor(
        _with_informers(DeviceTaintEvictionController), "concurrent-device-taint-eviction-syncs"
    ),
    "pod-garbage-collector-controller": ControllerDescriptor(
        lambda p: PodGcController(p.informers, p.client, p.values["terminated-pod-gc-threshold"]),
        1,
        account="pod-garbage-collector",
    ),
    "persistentvolumeclaim-protection-controller": ControllerDescriptor(
        _with_client(storage_protection.ClaimProtectionController), account="pvc-protection-controller"
    ),
    "persistentvolume-binder-controller": ControllerDescriptor(
        _with_informers(PersistentVolumeBinder),
        account="persistent-volume-binder",
        events="persistentvolume-controller",
    ),
    "resourceclaim-controller": ControllerDescriptor(
        _with_informers(ResourceClaimController),
        MANY_WORKERS,
        account="resource-claim-controller",
        events="resource_claim",
    ),
    "ephemeral-volume-controller": ControllerDescriptor(
        _with_informers(EphemeralVolumeController), events="ephemeral_volume"
    ),
    "persistentvolume-attach-detach-controller": ControllerDescriptor(
        _with_informers(AttachDetachController), account="attachdetach-controller", events="attachdetach-controller"
    ),
    "persistentvolume-expander-controller": ControllerDescriptor(
        _with_informers(ExpandController), 1, account="expand-controller", events="volume_expand"
    ),
    # Upstream does not have this one.
    "node-folder-provisioner-controller": ControllerDescriptor(
        _with_informers(LocalPathProvisioner), account="node-folder-provisioner", events=PROVISIONER
    ),
    "persistentvolume-protection-controller": ControllerDescriptor(
        _with_informers(storage_protection.VolumeProtectionController), 1, account="pv-protection-controller"
    ),
    "volumeattributesclass-protection-controller": ControllerDescriptor(
        _with_informers(storage_protection.AttributesClassProtectionController), 1
    ),
    "service-cidr-controller": ControllerDescriptor(
        lambda p: ServiceCidrController(p.informers, p.client, p.clock), 1, account="service-cidrs-controller"
    ),
    "storage-version-migrator-controller": ControllerDescriptor(
        lambda p: StorageVersionMigrator(p.informers, p.client, p.clock)
    ),
    "resourcequota-controller": ControllerDescriptor(_with_client(ResourceQuotaController)),
    "certificatesigningrequest-approving-controller": ControllerDescriptor(
        _with_client(ApprovalController), account="certificate-controller"
    ),
    "certificatesigningrequest-signing-controller": ControllerDescriptor(_signing, account="certificate-controller"),
    "certificatesigningrequest-cleaner-controller": ControllerDescriptor(
        _with_informers(CsrCleaner), 1, account="certificate-controller"
    ),
    "podcertificaterequest-cleaner-controller": ControllerDescriptor(
        lambda p: CsrCleaner(p.informers, POD_REQUESTS), 1, account="podcertificaterequestcleaner"
    ),
    "validatingadmissionpolicy-status-controller": ControllerDescriptor(_with_client(PolicyStatusController)),
    "bootstrap-signer-controller": ControllerDescriptor(_with_client(BootstrapSigner), 1, account="bootstrap-signer"),
    "token-cleaner-controller": ControllerDescriptor(_with_informers(TokenCleaner), 1, account="token-cleaner"),
}


def enabled_controllers(wanted: tuple[str, ...]) -> list[str]:
    """Returns the controllers that --controllers enables; * omits those off by default. Exits on an unknown name."""
    named = {name.removeprefix("-") for name in wanted} - {"*"}
    if unknown := named - ENTRIES.keys():
        known = ", ".join(sorted(ENTRIES))
        fail(PROGRAM, f"--controllers: {min(unknown)!r} is not in the list of known controllers: {known}")
    on = ENTRIES.keys() - OFF_BY_DEFAULT if "*" in wanted else set()
    return [name for name in ENTRIES if f"-{name}" not in wanted and (name in on or name in wanted)]


class ControllerManager:
    """Creates the enabled controllers and runs them with shared informers."""

    def __init__(
        self, values: Values, client: RestClient, clock: Clock, of_account: Callable[[str], RestClient] | None = None
    ) -> None:
        """`client_for_account` returns the write client of a kube-system ServiceAccount; reads always use `client`."""
        self._recorders = [EventRecorder(client, "controllermanager", "", clock)]
        self._informers = InformerFactory(client, clock, self._recorders[0])
        self.runners: list[ControllerRunner] = []
        #: Controllers that start and stop watches as API resources are added and removed.
        self._followers: list[GarbageCollector | GatewayController] = []
        for name in enabled_controllers(values["controllers"]):
            entry = ENTRIES[name]
            own = client if of_account is None else of_account(entry.account or name)
            recorder = EventRecorder(own, entry.events or name, "", clock)
            controller = entry.build(ControllerContext(values, own, self._informers, clock, recorder))
            if controller is None:
                continue
            if isinstance(controller, GarbageCollector | GatewayController):
                self._followers.append(controller)
            workers = entry.workers if isinstance(entry.workers, int) else int(values[entry.workers])
            self._recorders.append(recorder)
            executor = PlanExecutor(own, self._informers, recorder, clock)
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
            # After a suspend, the network may come back later than the clock jumps, so the recorders outlive the
            # controllers.
            for task in recorder_tasks:
                asyncio.get_running_loop().call_later(EVENT_FLUSH_SECONDS, task.cancel)


async def control(make: Callable[[], ControllerManager], clock: Clock) -> None:
    """Runs the controllers forever, and restarts them when the system clock jumps, since they keep wall-clock times."""
    while True:
        await first_of(make().run(), clock_changed(clock))
