"""The file layout and the settings of this host's node.

skiff uses and removes only the paths in `Layout`. `skiff up` or `skiff join` writes the settings, and all other
commands read them. A later `skiff up` with different flags updates them, or names the flag that is immutable.
"""

import hashlib
import ipaddress
import os
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Literal

import msgspec

from apimachinery.names import dns1123_subdomain
from apimachinery.quantity import Quantity
from component_base.durability import write_private
from component_base.file_locks import file_lock
from component_base.hosts import join_host_port
from contracts import addons
from contracts.load_balancers import LoadBalancerIPPool
from contracts.pod_network import MIN_IPV6_MTU, WIREGUARD_DEVICE
from kinds.networking.service_ranges import Network
from skiff.errors import CommandError
from skiff.node.config import standard_paths, state_format
from skiff.node.config.backup_schedule import DEFAULT_KEEP, DEFAULT_SECONDS, BackupSchedule, ScheduleChange
from skiff.node.config.cluster_values import Revision, Role
from skiff.node.config.mirrors import check_mirrors
from skiff.node.config.ports import ALTERNATE_PROXY_HEALTH_PORT, ALTERNATE_PROXY_METRICS_PORT, ComponentPorts
from skiff.node.config.published_fields import PUBLISHED_FIELDS

DEFAULT_STATE = Path("/var/lib/skiff")
#: The kernel limits unix socket paths to 107 bytes, and the longest name below `run` takes 60.
MAX_RUN_PATH = 47
PROGRAM_LINKS = "skiff-programs"
#: Below `pki`: CA, certificate and key for an external etcd.
EXTERNAL_ETCD_FILES = ("outside-etcd/ca.crt", "outside-etcd/client.crt", "outside-etcd/client.key")

#: Below `pki`: the EncryptionConfiguration for encryption at rest.
ENCRYPTION = "encryption.yaml"
#: Below `pki`: the cluster CAs and public ServiceAccount keys of earlier incarnations; see `pki/incarnation.py`.
INHERITED_CAS, INHERITED_TOKEN_KEYS = "inherited-ca.pem", "inherited-sa.pem"


class Layout:
    """The paths of all files and directories that skiff uses for one node.

    The directory `state` holds persistent data, `run` holds sockets and PID files, and `logs` has one file per
    component.
    """

    def __init__(self, state: Path, run: Path, logs: Path) -> None:
        self.state, self.run, self.logs = state, run, logs
        #: Links to the pods' logs where log collectors expect them; only for the default state directory.
        self.log_links = () if logs.is_relative_to(state) else (logs.parent / "pods", logs.parent / "containers")
        #: The second exists while the node tries new settings, and has those to return to.
        self.settings, self.previous_settings = state / "cluster.json", state / "cluster.previous.json"
        self.node_state = state / "node.json"
        self.pki = state / "pki"
        self.kubeconfigs = state / "kubeconfig"
        self.admin_kubeconfig = self.kubeconfigs / "admin.conf"
        #: A marker that exists until the components have been notified of renewed kubeconfigs.
        self.renewal_marker = self.kubeconfigs / "renewal.part"
        self.etcd = state / "etcd"
        self.kubelet = state / "kubelet"
        #: The target of the link /var/lib/kubelet. It has no volumes or keys, since `kubeadm reset` would delete them.
        self.linked_kubelet_root = self.kubelet / "root"
        #: The user's files, which skiff never deletes.
        self.containerd_drop_ins = (Path("/etc/skiff") if state == DEFAULT_STATE else state) / "containerd.d"
        self.containerd_root, self.containerd_state = state / "containerd", run / "containerd"
        self.containerd_config = state / "containerd.toml"
        #: The merged registry configuration for containerd's CRI plugin, and the saved proxy variables.
        self.registry_hosts = state / "registry-hosts"
        self.pull_environment = state / "pull-environment.json"
        self.containerd_socket = run / "containerd.sock"
        self.cri_socket = run / "cri.sock"
        self.etcd_socket = run / "etcd.sock"
        #: Where the kubelet announces new pods to the proxy.
        self.policy_socket = run / "network-policies.sock"
        self.cni_configuration = state / "cni"
        self.wireguard_key = state / "wireguard" / "private.key"
        self.pod_network_status = run / "pod-network.json"
        #: wireguard-go names a socket in /run after it, which nodes in several network namespaces share.
        self.wireguard_device = WIREGUARD_DEVICE
        if state != DEFAULT_STATE:
            self.wireguard_device += hashlib.sha256(os.fsencode(state)).hexdigest()[:7]
        self.shim = state / "cri-shim"
        #: Layers of `skiff image build`.
        self.builds, self.builds_run = state / "builds", run / "builds"
        self.http_proxy = run / "http"
        #: The root filesystems of unprivileged components, and readable copies of code that only its owner may read.
        self.sandboxes = run / "sandboxes"
        self.code_cache = state / "code-cache"
        self.status = run / "status.json"
        #: For the next supervisor: the command lines of components that it must not restart yet, and its own command
        #: line.
        self.held_back = run / "held-back.json"
        self.next_supervisor = run / "next-supervisor.json"
        #: Exists until the last step of an upgrade, which comes after all components run the new version.
        self.upgrade_marker = run / "upgrade.part"
        self.supervisor_pid, self.supervisor_socket = run / "supervisor.pid", run / "supervisor.sock"
        #: Exists while a restore is in progress.
        self.restore_staging = state / "restore.part"
        self.move_journal = state / "move-journal.json"
        #: What restores have replaced, and the images that the next start loads.
        self.before_restore = state / "before-restore"
        self.restored_images = state / "restored-images"
        self.before_upgrade, self.import_report = state / "before-upgrade", state / "import-report.json"
        self.history, self.clock_history = state / "history", state / "clock-history.json"
        self.auto_backups = state / "auto-backups"
        self.maintenance_backups = self.auto_backups / "before-maintenance"
        #: The credentials of backups to repositories, and restic's caches.
        self.backup_credentials = state / "backup-credentials.json"
        self.backup_repository = state / "backup-repository.json"  # see `migrations/schedule_file.py`
        self.backup_cache = state / "backup-cache"
        #: The last attempt of each backup schedule, and the mounts that hold the backup files.
        self.backup_records = state / "backup-records"
        self.default_volumes = self.kubelet / "node-folders"

    @classmethod
    def of(cls, state_dir: Path) -> "Layout":
        """Returns the layout for a state directory.

        The default one uses /run/skiff and /var/log/skiff. Any other also holds the sockets and logs.
        """
        state = state_dir.absolute()
        if state == DEFAULT_STATE:
            return cls(state, Path("/run/skiff"), Path("/var/log/skiff"))
        return cls(state, state / "run", state / "log")

    @property
    def kubelet_root(self) -> Path:
        """The directory with the kubelet's `pods` and `plugins`."""
        linked = self.linked_kubelet_root
        return linked if os.path.isdir(linked) and not standard_paths.has_other_kubelet(linked) else self.kubelet

    @property
    def owned_paths(self) -> tuple[Path, ...]:
        """All of skiff's files and directories.

        The settings come last, so that an interrupted deletion can be retried.
        """
        first = self.pki, self.kubeconfigs, self.etcd, self.kubelet, self.containerd_root, self.containerd_config
        others = (
            self.cni_configuration,
            self.shim,
            self.registry_hosts,
            self.pull_environment,
            self.builds,
            self.code_cache,
            self.programs,
            self.helm_scratch,
            self.protections,
            self.alerts,
            self.history,
            self.maintenance,
            self.clock_history,
            self.network_backend,
            self.pool_ports,
            self.restore_staging,
            self.run,
            self.logs,
        )
        backups = self.auto_backups, self.backup_cache, self.backup_records
        secrets = self.backup_credentials, self.backup_repository, self.previous_settings, self.before_upgrade
        restores = self.move_journal, self.before_restore, self.restored_images, self.import_report
        return *first, *secrets, *backups, *restores, self.wireguard_key.parent, *others, self.settings

    @property
    def host_record(self) -> Path:
        return self._external_path("/etc/skiff/nodes", ".json")

    @property
    def filled_directories(self) -> Path:
        """Lists the host directories that a restore has filled, until the node's next start."""
        return self.backup_records / "filled-directories.json"

    @property
    def command_lock(self) -> Path:
        return self._external_path("/run/skiff-locks", ".lock")

    @contextmanager
    def lock_records(self) -> Iterator[None]:
        """Serializes updates of the node state and the host record, which commands and the supervisor both write."""
        with file_lock(self.command_lock.with_suffix(".records")):
            yield

    def _external_path(self, directory: str, suffix: str) -> Path:
        """Returns the path of a file of this node that must not depend on the state directory's disk."""
        name = hashlib.sha256(os.fsencode(os.path.realpath(self.state))).hexdigest()[:16]
        return Path(os.environ.get("SKIFF_HOST_RECORD_DIR") or directory, name + suffix)

    @property
    def super_admin_kubeconfig(self) -> Path:
        """The path of the kubeconfig whose user is in the group system:masters, for skiff's own commands.

        This is super-admin.conf, or admin.conf if that file is missing.
        """
        path = self.kubeconfigs / "super-admin.conf"
        return path if os.path.exists(path) else self.admin_kubeconfig

    @property
    def config_file(self) -> Path:
        """The default configuration file. Like the manifests, it belongs to the user: skiff only reads it."""
        return (Path("/etc/skiff") if self.state == DEFAULT_STATE else self.state) / "config.yaml"

    @property
    def default_manifests(self) -> Path:
        return self.config_file.with_name("manifests")

    @property
    def default_pool(self) -> Path:
        return self.state / "pool.img"

    @property
    def locks(self) -> Path:
        """The private directory for the lock files of a running node."""
        return self.run / "locks"

    @property
    def shim_state(self) -> Path:
        return self.run / "cri-shim"

    @property
    def manifests_report(self) -> Path:
        return self.run / "manifests.json"

    @property
    def alerts(self) -> Path:
        """A copy of the notification settings, for when the API is unavailable."""
        return self.state / "alerts.json"

    @property
    def maintenance(self) -> Path:
        """The directory for this node's job in a reboot or upgrade of all nodes, and for its package."""
        return self.state / "maintenance-job"

    @property
    def helm_scratch(self) -> Path:
        return self.state / "helm-scratch"

    @property
    def protections(self) -> Path:
        """The record of what rules out a downgrade."""
        return self.state / "protections.json"

    @property
    def programs(self) -> Path:
        """The directory with links to the programs that replace the host's; see `node/host/program_selection.py`."""
        return self.state / PROGRAM_LINKS

    @property
    def network_backend(self) -> Path:
        return self.state / "network-backend"

    @property
    def pool_ports(self) -> Path:
        return self.state / "load-balancer-ports"

    @property
    def pending_token(self) -> Path:
        """Exists from `skiff up --token` until the cluster has that token."""
        return self.pki / "pending-token.json"

    def own_kubeconfig(self, role: Role) -> Path:
        """Returns the kubeconfig with which skiff calls the API on a node of this role."""
        return self.kubeconfigs / "kubelet.conf" if role == "worker" else self.super_admin_kubeconfig

    def log_path(self, component: str) -> Path:
        return self.logs / f"{component}.log"


#: For error messages that suggest this command: they must say what it deletes.
DELETE_HINT = "`skiff delete`, which deletes this host's data,"


class ClusterSettings(msgspec.Struct, frozen=True, kw_only=True):
    format_version: int = state_format.FORMAT_VERSION  # the version of the format of the whole state; do not edit it
    node_name: str  # name of the Node object
    node_ip: str = ""  # this host's address in the primary IP family
    second_ip: str = ""  # this host's address of the cluster's second IP family, if it has two
    #: The node IPs that came from --node-ip, and are never replaced.
    explicit_node_ips: tuple[str, ...] = ()
    #: The interface through which the node joined, unless it had the default route. A new node IP must be on it.
    node_interface: str = ""
    role: Role = "control-plane"  # `control-plane` or `worker`
    server: str = ""  # URL of the apiserver as clients of this host reach it
    service_cidr: str = "10.96.0.0/16"  # two CIDRs for dual-stack; the first sets the family of `node_ip`
    pod_cidr: str = "10.244.0.0/16"  # two CIDRs for dual-stack
    node_cidr_mask: int = 24  # prefix length of each node's IPv4 pod CIDR
    cluster_domain: str = "cluster.local"  # DNS domain of Services
    ports: ComponentPorts = ComponentPorts()  # listening ports of the components
    extra_names: tuple[str, ...] = ()  # additional names and addresses in the apiserver's certificate
    etcd_servers: tuple[str, ...] = ()  # an external etcd; empty: our own on this host
    etcd_certificates: bool = False  # whether that datastore has certificates of its own; see `pki/external_etcd.py`
    store_peers: Mapping[str, str] = {}  # the datastore's members when this host's member joined them: name -> peer URL
    store_members: tuple[str, ...] = ()  # client URLs of those members
    #: Whether etcd was exposed for a second control-plane node. None, as on workers, counts as exposed.
    etcd_exposed: bool | None = None
    #: None if --profile was never given, which acts as "default".
    profile: Literal["default", "hardened"] | None = None
    container_runtime: Literal["shim", "containerd", "docker"] = "shim"  # the CRI implementation
    docker_socket: str = "/run/docker.sock"  # used with the Docker runtime
    pods: bool = True  # whether this host runs a kubelet and a container runtime
    node_labels: Mapping[str, str] = {}  # labels of the node
    node_taints: tuple[str, ...] = ()  # taints of the node, as KEY=VALUE:EFFECT
    reserved_memory: str = ""  # a quantity or `auto`; empty on nodes that predate it, which reserve none
    manifests_dir: str = ""  # manifests that are kept applied; empty: `Layout.default_manifests`
    config_file: str = ""  # the configuration file that was last applied
    config_digest: str = ""  # its SHA-256
    config_keys: tuple[str, ...] = ()  # the keys that it set, which are reset when they are removed from it
    registry_mirrors: Mapping[str, str] = {}  # registry host -> base URL of its mirror
    load_balancer_pool: tuple[str, ...] = ()  # addresses for Services of type LoadBalancer; empty: those of the nodes
    disabled_addons: tuple[str, ...] = ()  # this node's copy of the cluster's list; see `skiff addons`
    #: Requests that are not yet published to the cluster: add-on -> whether to enable it.
    addon_changes: Mapping[str, bool] = {}
    acme_email: str = ""  # contact address for automatic HTTPS, as last given on this node
    acme_server: str = ""  # ACME directory; empty: Let's Encrypt
    acme_ca_file: str = ""  # CA bundle that verifies the ACME directory
    ingress_trusted_proxies: str = ""  # comma-separated CIDRs whose forwarding headers are accepted
    ingress_deny_from: str = ""  # comma-separated CIDRs of clients that Ingresses and Gateways deny
    ingress_access_log: str = ""  # `file` also writes the access log to disk; empty or `memory`: it does not
    ingress_hsts: str = ""  # the Strict-Transport-Security header of Ingresses and Gateways; empty: none
    pod_access_from: str = ""  # who outside the cluster may reach pod IPs and cluster IPs, as last given on this node
    load_balancer_ports: str = ""  # `all` leaves other ports open at pool addresses; as last given on this node
    api_address: str = ""  # the API's virtual IP; control-plane nodes copy it from the cluster
    #: The values of these ten that this node last wrote to ConfigMap skiff-settings; null: to be written again.
    published_ingress: Mapping[str, str | None] = {}
    history: float = 0  # minimum seconds of history in etcd; 0: the apiserver's default, five minutes
    classic_tokens: bool = True  # whether kube-system/default has a long-lived token and may read `/`
    metrics: Literal["host", "pods"] = "host"  # who can scrape the scheduler, controller manager and kube-proxy
    extra_config: Mapping[str, str] = {}  # additional flags of components: `COMPONENT.FLAG` -> value
    backups: BackupSchedule | None = None  # this node's backup schedule
    backup: Mapping[str, str] = {}  # the schedule of backups to a repository that this node publishes
    import_pending: bool = False  # only etcd and the apiserver run until `skiff import --source-stopped`
    default_backups: bool = True  # whether the default schedule applies without `backups`
    volumes_dir: str = ""  # where `standard` volumes are; empty: `Layout.default_volumes`
    clock_step_delay: str = ""  # the running time for which expiry waits after a clock step; empty: 24h
    pool_size: str = ""  # a quantity: the size of the pool for `sized` volumes; empty or 0: none
    pool_file: str = ""  # the file that holds the pool; empty: `Layout.default_pool`
    #: A switch that is requested but not yet published. The current backend is in ConfigMap skiff-settings.
    network_backend: str = ""
    node_external_ip: str = ""  # public address of a node behind 1:1 NAT
    behind_nat: bool = False  # whether this worker accepts no inbound connections
    pod_mtu: int = 0  # 0: detected
    #: Whether this node uses /var/lib/kubelet and the like. None: as at its first start.
    standard_paths: bool | None = None
    #: The default for a new node in the default state directory. Older clusters' drivers name skiff's own directory.
    standard_paths_by_default: bool = False
    standard_containerd_socket: bool = False  # whether /run/containerd/containerd.sock leads to this node's containerd
    programs: tuple[str, ...] = ()  # the owner's choices of programs, as NAME=host, NAME=bundled or NAME=PATH
    cni_chaining: bool = False  # whether Multus and chained CNI plugins may extend the bundled pod network
    revision: Revision | None = None  # this node's copy of the cluster's settings
    final_revision: Revision | None = None  # the last one whose rollout this node knows to have succeeded
    replaced_values: Mapping[str, tuple[str, ...]] = {}  # by setting, digests of values that config.yaml cannot revive

    @property
    def dns_ip(self) -> str:
        """The tenth address of the Service CIDR, as in kubeadm."""
        return str(parse_cidrs(self.service_cidr)[0][10])

    @property
    def proxies_services(self) -> bool:
        """Whether skiff forwards Service traffic here. No replacement can run on a host without pods."""
        return addons.KUBE_PROXY not in self.disabled_addons or not self.pods

    @property
    def proxy_metrics_port(self) -> int:
        return self.ports.proxy_metrics if self.proxies_services else ALTERNATE_PROXY_METRICS_PORT

    @property
    def proxy_health_port(self) -> int:
        return self.ports.proxy_health if self.proxies_services else ALTERNATE_PROXY_HEALTH_PORT

    @property
    def kubernetes_ip(self) -> str:
        """The first address of the Service CIDR, which Service default/kubernetes has."""
        return str(parse_cidrs(self.service_cidr)[0][1])

    @property
    def etcd_on_lan(self) -> bool:
        """Whether the datastore listens on the node's address, in addition to localhost."""
        return self.etcd_exposed is not False or bool(self.store_peers)

    @property
    def node_ips(self) -> tuple[str, ...]:
        return (self.node_ip, self.second_ip) if self.second_ip else (self.node_ip,)

    @property
    def ip_versions(self) -> tuple[int, ...]:
        """The IP versions of the pod CIDRs, primary first."""
        return tuple(network.version for network in parse_cidrs(self.pod_cidr))

    @property
    def wildcard_address(self) -> str:
        """The bind address for listening on all interfaces."""
        return "::" if 6 in self.ip_versions else "0.0.0.0"

    @property
    def node_cidr_mask_ipv6(self) -> int:
        """The IPv6 node CIDR mask size: upstream's /64 if the pod CIDR is large enough, otherwise sized for 256
        nodes.
        """
        return max(64, *(network.prefixlen + 8 for network in parse_cidrs(self.pod_cidr) if network.version == 6), 0)

    @property
    def pool_bytes(self) -> int:
        """The size of the pool, in whole MiB; 0 without one."""
        return Quantity.parse(self.pool_size).value() >> 20 << 20 if self.pool_size and self.pods else 0

    def pool_path(self, layout: Layout) -> Path:
        return Path(self.pool_file) if self.pool_file else layout.default_pool

    def uses_standard_paths(self, layout: Layout) -> bool:
        if self.standard_paths is None:
            return self.pods and os.path.isdir(layout.linked_kubelet_root)
        return self.pods and self.standard_paths

    def backup_schedule(self, layout: Layout) -> BackupSchedule | None:
        """Returns the schedule of this node's backup files, or None if it writes none."""
        default = str(layout.auto_backups)
        if self.backups is not None and not self.backups.suspend:
            return msgspec.structs.replace(self.backups, folder=self.backups.folder or default)
        if self.default_backups and self.role == "control-plane" and not self.etcd_servers:
            return BackupSchedule(folder=default, node=self.node_name, every_seconds=DEFAULT_SECONDS, keep=DEFAULT_KEEP)
        return None

    @property
    def external_server(self) -> str:
        """The URL of this control-plane node's apiserver for hosts in other networks."""
        if not self.node_external_ip:
            return self.server
        return f"https://{join_host_port(self.node_external_ip, self.ports.apiserver)}"

    def url(self, port: int) -> str:
        return f"https://{join_host_port(self.node_ip, port)}"


def parse_cidrs(cidrs: str) -> list[Network]:
    """Parses comma-separated CIDRs. Raises ValueError."""
    return [ipaddress.ip_network(cidr.strip()) for cidr in cidrs.split(",")]


#: Immutable in an existing cluster, since certificates and objects contain them. `merge` allows adding a second CIDR.
IMMUTABLE_FIELDS = (
    "node_name",
    "role",
    "service_cidr",
    "pod_cidr",
    "node_cidr_mask",
    "cluster_domain",
    "container_runtime",
    "pods",
)


def validate(settings: ClusterSettings) -> ClusterSettings:
    """Validates the cluster settings and returns them.

    Raises CommandError for values that would otherwise cause a less clear error later.
    """
    parsed = []
    for flag, cidrs in (("--service-cidr", settings.service_cidr), ("--pod-cidr", settings.pod_cidr)):
        try:
            parsed.append(parse_cidrs(cidrs))
        except ValueError as error:
            raise CommandError(f"{flag}: {error}") from error
        if len({network.version for network in parsed[-1]}) < len(parsed[-1]):
            raise CommandError(f"{flag}: {cidrs} has more than one CIDR per IP family")
    services, pods = parsed
    if [network.version for network in services] != [network.version for network in pods][: len(services)]:
        example = "--service-cidr=10.96.0.0/16,fd00:10:96::/112 --pod-cidr=10.244.0.0/16,fd00:10:244::/56"
        raise CommandError(f"--pod-cidr: must have the same IP families as --service-cidr, such as {example}")
    for network, pod_network in zip(services, pods, strict=False):
        if network.overlaps(pod_network):
            raise CommandError(f"--service-cidr: {network} overlaps --pod-cidr {pod_network}")
        if network.num_addresses < 16:
            raise CommandError(
                f"--service-cidr: {network} has too few addresses; use a /{network.max_prefixlen - 4} or larger"
            )
        if network.version == 6 and network.prefixlen < 64:
            raise CommandError(f"--service-cidr: {network} is larger than the apiserver can use; use a /64 or smaller")
    for network in pods:
        mask, max_mask = (settings.node_cidr_mask, 30) if network.version == 4 else (settings.node_cidr_mask_ipv6, 120)
        if not network.prefixlen <= mask <= max_mask:
            raise CommandError(f"--pod-cidr: {network} cannot be split into /{mask} node CIDRs")
    try:
        LoadBalancerIPPool(settings.load_balancer_pool)
    except ValueError as error:
        raise CommandError(f"--load-balancer-pool: {error}") from error
    if settings.backup:
        ScheduleChange.parse_all(settings.backup)
    if "kubelet.volumes-dir" in settings.extra_config:  # backups would not find the volumes
        raise CommandError("--extra-config: use `skiff volumes set-directory` instead of kubelet.volumes-dir")
    if settings.manifests_dir and settings.role == "worker":
        raise CommandError("--manifests-dir: only control-plane nodes apply manifests")
    for field, key in PUBLISHED_FIELDS.items() if settings.role == "worker" else ():
        if getattr(settings, field) or key in settings.published_ingress:
            raise CommandError(
                f"--{field.replace('_', '-')} applies to the whole cluster; pass it on a control-plane node"
            )
    _check_pod_network(settings)
    _check_addons(settings)
    check_mirrors(settings.registry_mirrors)
    if settings.registry_mirrors and settings.container_runtime == "docker":
        raise CommandError('--registry-mirror: Docker has "registry-mirrors" in /etc/docker/daemon.json instead')
    if errors := dns1123_subdomain(settings.node_name):
        raise CommandError(f"--node-name: {settings.node_name!r}: {errors[0]}")
    return settings


def _check_pod_network(settings: ClusterSettings) -> None:
    if settings.network_backend and settings.role == "worker":
        raise CommandError("--network-backend applies to the whole cluster; pass it on a control-plane node")
    if settings.behind_nat and settings.role != "worker":
        raise CommandError("--behind-nat is for workers; a control-plane node behind NAT needs --node-external-ip")
    if 6 in settings.ip_versions and 0 < settings.pod_mtu < MIN_IPV6_MTU:
        raise CommandError(f"--pod-mtu: IPv6 needs at least {MIN_IPV6_MTU}")
    for cidr in parse_cidrs(f"{settings.pod_cidr},{settings.service_cidr}") if settings.node_external_ip else ():
        if ipaddress.ip_address(settings.node_external_ip) in cidr:
            raise CommandError(f"--node-external-ip: {settings.node_external_ip} is in the cluster's own CIDR {cidr}")


def _check_addons(settings: ClusterSettings) -> None:
    if unknown := sorted(settings.addon_changes.keys() - addons.ADDONS.keys()):
        raise CommandError(f"there is no add-on {unknown[0]!r}; choose from: {', '.join(addons.ADDONS)}")
    if settings.addon_changes and settings.role == "worker":
        raise CommandError("add-ons apply to the whole cluster; enable or disable them on a control-plane node")
    if addons.CNI in settings.disabled_addons and settings.behind_nat:
        raise CommandError("a node behind NAT needs skiff's pod network, but the add-on cni is disabled")


def request_addons(settings: ClusterSettings, changes: Mapping[str, bool]) -> ClusterSettings:
    """Returns the settings with a request to enable (True) or disable (False) add-ons in the whole cluster."""
    return msgspec.structs.replace(
        settings,
        disabled_addons=addons.apply_changes(settings.disabled_addons, changes),
        addon_changes={**settings.addon_changes, **changes},
    )


def merge(
    existing: ClusterSettings | None, requested: ClusterSettings, changed_fields: frozenset[str]
) -> ClusterSettings:
    """Returns the stored settings with `changed_fields` taken from `requested`. Raises CommandError."""
    if existing is None:
        reserved = requested.reserved_memory or "auto"
        requested = msgspec.structs.replace(requested, standard_paths_by_default=True, reserved_memory=reserved)
        return validate(request_addons(requested, dict.fromkeys(requested.disabled_addons, False)))
    if "disabled_addons" in changed_fields:
        different = set(existing.disabled_addons) ^ set(requested.disabled_addons)
        existing = request_addons(existing, {name: name in existing.disabled_addons for name in sorted(different)})
    changes = {}
    for name in changed_fields - {"disabled_addons"}:
        old = getattr(existing, name)
        new = getattr(requested, name)
        if name == "node_name" and old != new:
            raise CommandError(
                f"--node-name: this cluster has {old}, and its volumes are bound to that name. Keep it: the hostname "
                f"may differ. For a node named {new}, join another host with `skiff join --node-name`"
            )
        if name in IMMUTABLE_FIELDS and old != new and not (name.endswith("_cidr") and new.startswith(f"{old},")):
            flag = "--" + name.replace("_", "-")
            raise CommandError(f"{flag}: this cluster has {old}; run {DELETE_HINT} to recreate it with {new}")
        if name == "volumes_dir" and old != new:
            raise CommandError("--volumes-dir is for a new node; run `skiff volumes set-directory DIRECTORY` instead")
        if name == "registry_mirrors":
            # Mirrors of other registries stay. An empty URL removes the mirror that a registry has.
            new = {registry: url for registry, url in {**old, **new}.items() if url or registry not in old}
        changes[name] = new
    if given := [key for field, key in PUBLISHED_FIELDS.items() if field in changed_fields]:
        # Even an unchanged value is published, since another node may have set a different one.
        changes["published_ingress"] = {**existing.published_ingress, **dict.fromkeys(given)}
    return validate(msgspec.structs.replace(existing, **changes))


def load(path: Path) -> ClusterSettings | None:
    """The stored settings, None if there is no cluster. Raises CommandError, also for a newer format."""
    try:
        return msgspec.convert(state_format.decode(path), ClusterSettings)
    except FileNotFoundError:
        return None
    except msgspec.MsgspecError as error:
        raise CommandError(
            f"{path} is not readable as cluster settings: {error}; restore the file, for example from a backup"
        ) from error


def require(layout: Layout) -> ClusterSettings:
    """Returns the stored settings. Raises CommandError if there is no cluster."""
    if (stored := load(layout.settings)) is None:
        raise CommandError(f"there is no cluster in {layout.state}; `skiff up` creates one")
    return stored


def save(path: Path, settings: ClusterSettings) -> None:
    """Writes a private file, since URLs and flags among the settings may have passwords."""
    write_private(path, msgspec.json.format(msgspec.json.encode(settings), indent=2) + b"\n")
