"""The kubelet's typed view of a Pod: the fields it reads, decoded straight from watch bytes.

Values are immutable. The apiserver has applied all defaults; `sync.static` does it for static pods. Fields that are
only passed on (affinity, status parts by others) stay plain JSON.
Fields have the API's own names, as in all typed views.
"""

from typing import Any

import msgspec

from kinds.podspec.node_matching import Toleration
from kubeclient.contracts.devices import PodClaim
from kubeclient.views import OwnerReference

Amount = str | int | float


class View(msgspec.Struct, frozen=True, omit_defaults=True, kw_only=True):
    """A read-only part of an API type; the decoder skips all other fields."""


class Metadata(View, frozen=True):
    name: str = ""
    namespace: str = ""
    uid: str = ""
    resourceVersion: str = ""
    generation: int = 0
    creationTimestamp: str | None = None
    deletionTimestamp: str | None = None
    deletionGracePeriodSeconds: int | None = None
    labels: dict[str, str] | None = None
    annotations: dict[str, str] | None = None
    ownerReferences: list[OwnerReference] | None = None


class FieldRef(View, frozen=True):
    apiVersion: str = "v1"
    fieldPath: str = ""


class ResourceFieldRef(View, frozen=True):
    containerName: str = ""
    resource: str = ""
    divisor: Amount = "0"


class ObjectRef(View, frozen=True):
    name: str = ""
    optional: bool | None = None


class KeyRef(ObjectRef, frozen=True):
    key: str = ""


class FileKeyRef(View, frozen=True):
    volumeName: str
    path: str
    key: str
    optional: bool | None = None


class EnvSource(View, frozen=True):
    fieldRef: FieldRef | None = None
    resourceFieldRef: ResourceFieldRef | None = None
    configMapKeyRef: KeyRef | None = None
    secretKeyRef: KeyRef | None = None
    fileKeyRef: FileKeyRef | None = None


class NameValue(View, frozen=True):
    """A name and value pair in a pod spec: a probe's HTTP header, a sysctl, or a DNS resolver option."""

    name: str
    value: str = ""


class EnvVar(NameValue, frozen=True):
    valueFrom: EnvSource | None = None


class EnvFrom(View, frozen=True):
    prefix: str = ""
    configMapRef: ObjectRef | None = None
    secretRef: ObjectRef | None = None


class Port(View, frozen=True):
    containerPort: int
    name: str = ""
    hostPort: int = 0
    protocol: str = "TCP"
    hostIP: str = ""


class ContainerClaim(View, frozen=True):
    """An entry of a container's `resources.claims`.

    It refers to one of the pod's `resourceClaims`, and optionally to a single request in that claim.
    """

    name: str = ""
    request: str = ""


class Resources(View, frozen=True):
    limits: dict[str, Amount] | None = None
    requests: dict[str, Amount] | None = None
    claims: list[ContainerClaim] | None = None


class Mount(View, frozen=True):
    name: str
    mountPath: str
    readOnly: bool = False
    recursiveReadOnly: str | None = None
    subPath: str = ""
    subPathExpr: str = ""
    mountPropagation: str | None = None


class ExecAction(View, frozen=True):
    command: list[str] | None = None


class TCPSocketAction(View, frozen=True):
    port: int | str
    host: str = ""


class HTTPGetAction(TCPSocketAction, frozen=True):
    path: str = ""
    scheme: str = "HTTP"
    httpHeaders: list[NameValue] | None = None


class GRPCAction(View, frozen=True):
    port: int
    service: str | None = None


class SleepAction(View, frozen=True):
    seconds: int = 0


class Probe(View, frozen=True):
    exec: ExecAction | None = None
    httpGet: HTTPGetAction | None = None
    tcpSocket: TCPSocketAction | None = None
    grpc: GRPCAction | None = None
    initialDelaySeconds: int = 0
    timeoutSeconds: int = 1
    periodSeconds: int = 10
    successThreshold: int = 1
    failureThreshold: int = 3
    terminationGracePeriodSeconds: int | None = None


class LifecycleHandler(View, frozen=True):
    exec: ExecAction | None = None
    httpGet: HTTPGetAction | None = None
    tcpSocket: TCPSocketAction | None = None
    sleep: SleepAction | None = None


class Lifecycle(View, frozen=True):
    postStart: LifecycleHandler | None = None
    preStop: LifecycleHandler | None = None
    stopSignal: str | None = None


class Capabilities(View, frozen=True):
    add: list[str] | None = None
    drop: list[str] | None = None


class Profile(View, frozen=True):
    type: str
    localhostProfile: str | None = None


class SELinuxOptions(View, frozen=True):
    user: str = ""
    role: str = ""
    type: str = ""
    level: str = ""


class SecurityContext(View, frozen=True):
    capabilities: Capabilities | None = None
    privileged: bool | None = None
    seLinuxOptions: SELinuxOptions | None = None
    runAsUser: int | None = None
    runAsGroup: int | None = None
    runAsNonRoot: bool | None = None
    readOnlyRootFilesystem: bool | None = None
    allowPrivilegeEscalation: bool | None = None
    procMount: str | None = None
    seccompProfile: Profile | None = None
    appArmorProfile: Profile | None = None


class ExitCodes(View, frozen=True):
    operator: str
    values: list[int] | None = None


class RestartRule(View, frozen=True):
    action: str
    exitCodes: ExitCodes | None = None


class ResizePolicy(View, frozen=True):
    resourceName: str
    restartPolicy: str = "NotRequired"


class Device(View, frozen=True):
    name: str
    devicePath: str


class Container(View, frozen=True):
    name: str
    image: str = ""
    command: list[str] | None = None
    args: list[str] | None = None
    workingDir: str = ""
    ports: list[Port] | None = None
    envFrom: list[EnvFrom] | None = None
    env: list[EnvVar] | None = None
    resources: Resources = Resources()
    restartPolicy: str | None = None
    restartPolicyRules: list[RestartRule] | None = None
    resizePolicy: list[ResizePolicy] | None = None
    volumeMounts: list[Mount] | None = None
    volumeDevices: list[Device] | None = None
    livenessProbe: Probe | None = None
    readinessProbe: Probe | None = None
    startupProbe: Probe | None = None
    lifecycle: Lifecycle | None = None
    terminationMessagePath: str = "/dev/termination-log"
    terminationMessagePolicy: str = "File"
    imagePullPolicy: str = ""
    securityContext: SecurityContext | None = None
    stdin: bool = False
    stdinOnce: bool = False
    tty: bool = False
    targetContainerName: str = ""

    @property
    def is_sidecar(self) -> bool:
        """Whether this init container is a sidecar (restartPolicy Always). Only meaningful for init containers."""
        return self.restartPolicy == "Always"


class KeyToPath(View, frozen=True):
    key: str
    path: str
    mode: int | None = None


class EmptyDir(View, frozen=True):
    medium: str = ""
    sizeLimit: Amount | None = None


class HostPath(View, frozen=True):
    path: str
    type: str | None = None


class ConfigMapVolume(View, frozen=True):
    name: str = ""
    items: list[KeyToPath] | None = None
    defaultMode: int | None = None
    optional: bool | None = None


class SecretVolume(ConfigMapVolume, frozen=True):
    """A Secret volume source. Projected volumes name the Secret in `name` instead of `secretName`."""

    secretName: str = ""


class DownwardItem(View, frozen=True):
    path: str
    fieldRef: FieldRef | None = None
    resourceFieldRef: ResourceFieldRef | None = None
    mode: int | None = None


class DownwardVolume(View, frozen=True):
    items: list[DownwardItem] | None = None
    defaultMode: int | None = None


class TokenSource(View, frozen=True):
    path: str
    audience: str = ""
    expirationSeconds: int = 3600


class TrustBundleSource(View, frozen=True):
    path: str = ""
    name: str | None = None
    signerName: str | None = None
    labelSelector: dict[str, Any] | None = None
    optional: bool | None = None


class CertificateSource(View, frozen=True):
    signerName: str = ""
    keyType: str = ""
    maxExpirationSeconds: int | None = None
    userAnnotations: dict[str, str] | None = None
    credentialBundlePath: str = ""
    keyPath: str = ""
    certificateChainPath: str = ""


class ProjectedSource(View, frozen=True):
    secret: SecretVolume | None = None
    configMap: ConfigMapVolume | None = None
    downwardAPI: DownwardVolume | None = None
    serviceAccountToken: TokenSource | None = None
    clusterTrustBundle: TrustBundleSource | None = None
    podCertificate: CertificateSource | None = None


class ProjectedVolume(View, frozen=True):
    sources: list[ProjectedSource] | None = None
    defaultMode: int | None = None


class ClaimVolume(View, frozen=True):
    claimName: str
    readOnly: bool = False


class ImageVolume(View, frozen=True):
    reference: str = ""
    pullPolicy: str = ""


class Volume(View, frozen=True):
    name: str
    emptyDir: EmptyDir | None = None
    hostPath: HostPath | None = None
    configMap: ConfigMapVolume | None = None
    secret: SecretVolume | None = None
    projected: ProjectedVolume | None = None
    downwardAPI: DownwardVolume | None = None
    persistentVolumeClaim: ClaimVolume | None = None
    ephemeral: dict[str, Any] | None = None
    image: ImageVolume | None = None
    csi: dict[str, Any] | None = None
    nfs: dict[str, Any] | None = None


class PodSecurityContext(View, frozen=True):
    seLinuxOptions: SELinuxOptions | None = None
    runAsUser: int | None = None
    runAsGroup: int | None = None
    runAsNonRoot: bool | None = None
    supplementalGroups: list[int] | None = None
    supplementalGroupsPolicy: str | None = None
    fsGroup: int | None = None
    fsGroupChangePolicy: str | None = None
    sysctls: list[NameValue] | None = None
    seccompProfile: Profile | None = None
    appArmorProfile: Profile | None = None


class DNSConfig(View, frozen=True):
    nameservers: list[str] | None = None
    searches: list[str] | None = None
    options: list[NameValue] | None = None


class HostAlias(View, frozen=True):
    ip: str
    hostnames: list[str] | None = None


class ReadinessGate(View, frozen=True):
    conditionType: str


class PodOS(View, frozen=True):
    name: str = ""


class Spec(View, frozen=True):
    containers: list[Container] = []
    initContainers: list[Container] | None = None
    ephemeralContainers: list[Container] | None = None
    volumes: list[Volume] | None = None
    restartPolicy: str = "Always"
    terminationGracePeriodSeconds: int = 30
    activeDeadlineSeconds: int | None = None
    dnsPolicy: str = "ClusterFirst"
    nodeSelector: dict[str, str] | None = None
    serviceAccountName: str = ""
    nodeName: str = ""
    hostNetwork: bool = False
    hostPID: bool = False
    hostIPC: bool = False
    hostUsers: bool | None = None
    shareProcessNamespace: bool = False
    securityContext: PodSecurityContext = PodSecurityContext()
    imagePullSecrets: list[ObjectRef] | None = None
    hostname: str = ""
    hostnameOverride: str | None = None
    subdomain: str = ""
    setHostnameAsFQDN: bool = False
    affinity: dict[str, Any] | None = None
    tolerations: list[Toleration] | None = None
    hostAliases: list[HostAlias] | None = None
    priority: int | None = None
    priorityClassName: str = ""
    dnsConfig: DNSConfig | None = None
    readinessGates: list[ReadinessGate] | None = None
    runtimeClassName: str | None = None
    enableServiceLinks: bool = True
    overhead: dict[str, Amount] | None = None
    resources: Resources | None = None
    os: PodOS | None = None
    resourceClaims: list[PodClaim] | None = None


class Pod(View, frozen=True):
    metadata: Metadata
    spec: Spec = Spec()
    status: dict[str, Any] = {}

    @property
    def uid(self) -> str:
        return self.metadata.uid

    @property
    def full_name(self) -> str:
        """The pod's name as in upstream's messages: name_namespace(uid)."""
        return f"{self.metadata.name}_{self.metadata.namespace}({self.metadata.uid})"

    @property
    def is_terminal(self) -> bool:
        """Whether the pod is in a terminal phase: Succeeded or Failed."""
        return self.status.get("phase") in ("Succeeded", "Failed")

    @property
    def is_static(self) -> bool:
        return (self.metadata.annotations or {}).get(SOURCE_ANNOTATION, "api") != "api"

    @property
    def dra_extended_resources(self) -> set[tuple[str, str]]:
        """The (container, extended resource) pairs that a ResourceClaim provides instead of a device plugin."""
        mappings = (self.status.get("extendedResourceClaimStatus") or {}).get("requestMappings") or ()
        return {(mapping["containerName"], mapping["resourceName"]) for mapping in mappings}

    @property
    def is_mirror(self) -> bool:
        return MIRROR_ANNOTATION in (self.metadata.annotations or {})

    def is_mirror_of(self, static: "Pod") -> bool:
        """Returns whether this is the mirror pod of `static`. Also compares names, as users can set the annotation."""
        meta = self.metadata
        static_meta = static.metadata
        uid = (meta.annotations or {}).get(MIRROR_ANNOTATION)
        return (meta.namespace, meta.name, uid) == (static_meta.namespace, static_meta.name, static_meta.uid)

    def container(self, name: str) -> Container | None:
        return next((c for c in self.all_containers() if c.name == name), None)

    def all_containers(self) -> list[Container]:
        return [*self.init_and_app_containers, *(self.spec.ephemeralContainers or [])]

    @property
    def init_and_app_containers(self) -> list[Container]:
        """The init containers, then the regular containers; no ephemeral containers."""
        return [*(self.spec.initContainers or []), *self.spec.containers]

    @property
    def long_running_containers(self) -> list[Container]:
        """The long-running containers: sidecars, then regular containers."""
        return [
            *(container for container in self.spec.initContainers or () if container.is_sidecar),
            *self.spec.containers,
        ]

    def used_volumes(self) -> list[Volume]:
        """Returns the volumes that a container uses. Other volumes are never set up, so they cannot fail."""
        containers = self.all_containers()
        names = {mount.name for container in containers for mount in container.volumeMounts or ()}
        names |= {device.name for container in containers for device in container.volumeDevices or ()}
        return [volume for volume in self.spec.volumes or () if volume.name in names]


SOURCE_ANNOTATION = "kubernetes.io/config.source"
MIRROR_ANNOTATION = "kubernetes.io/config.mirror"
HASH_ANNOTATION = "kubernetes.io/config.hash"


def from_object(value: dict[str, Any]) -> Pod:
    return msgspec.convert(value, Pod)
