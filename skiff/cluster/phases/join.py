"""The phases of `skiff join`: for a new node, an interrupted join, and a node that has lost its data or credentials."""

import asyncio
import os
from dataclasses import dataclass, field
from itertools import count

import msgspec

from component_base.clock import Clock
from component_base.durability import sync_directory
from component_base.pki import spki_hash, write_private
from kubeclient.failures import failures
from kubeclient.kubeconfig import KubeConfig
from kubeclient.rest import RestClient
from skiff.cluster import workflow
from skiff.cluster.addons.manifests import CLUSTER_SETTINGS
from skiff.cluster.backup.journal import check_finished
from skiff.cluster.config import node_state, settings
from skiff.cluster.config.settings import PURGE, ClusterSettings, Layout, SettingsError
from skiff.cluster.host import cidrs, directories, node_ip, preflight, record, removal, storage
from skiff.cluster.membership import control_plane_join, etcd_members, identity, token_discovery
from skiff.cluster.membership.token_discovery import JoinTarget, discover, invitation, server_url
from skiff.cluster.phases import adoption, startup, teardown
from skiff.cluster.pki import certificates, config_maps, published, rotation_record, shared_keys, worker_certificates
from skiff.cluster.supervisor import launch
from skiff.cluster.workflow import Phase, Say


@dataclass(frozen=True, slots=True)
class JoinOptions:
    """The flags. `certificate_key` is empty for workers; the first three may be empty if the host has joined before."""

    server: str
    token: str = field(repr=False)
    ca_hash: str
    node_name: str | None
    node_ip: str | None
    certificate_key: str = field(repr=False)
    pods: bool
    ca_data: str = ""

    @property
    def target(self) -> JoinTarget:
        return invitation(self.server, self.token, self.ca_hash, self.ca_data)


@dataclass
class Join:
    """The context of the phases. Discovery fills in the fields after `existing`."""

    layout: Layout
    options: JoinOptions
    clock: Clock
    say: Say
    existing: ClusterSettings | None
    node: ClusterSettings = field(init=False)
    ca: bytes = field(init=False)
    cluster_id: str = field(init=False)
    keys: shared_keys.SharedKeys = field(init=False)

    def client(self) -> RestClient:
        """Returns a client that authenticates with the join token."""
        target = self.options.target
        return RestClient(KubeConfig(target.server, self.ca, token=target.token), "skiff", self.clock)


def join_node(layout: Layout, options: JoinOptions, clock: Clock, say: Say) -> ClusterSettings:
    """Makes the host a member of the cluster, and returns the settings to start it with. Raises SettingsError."""
    run = Join(layout, options, clock, say, settings.load(layout.settings))
    workflow.run([Phase("preflight", _preflight), Phase("node-ip", _check_node_ip)], run)
    node = _join(run)
    return node_ip.select(node, options.node_ip) if options.node_ip and run.existing else node


async def _check_node_ip(run: Join) -> None:
    flag = run.options.node_ip or ""
    node_ip.check_reachable_from_pods(flag, run.options.pods, run.existing)
    await startup.await_address(run.layout, flag, False, run.clock, run.say)


def _join(run: Join) -> ClusterSettings:
    layout, options = run.layout, run.options
    if options.certificate_key:
        return _join_control_plane(run)
    if run.existing is None or node_state.load(layout).stage == "joining":
        workflow.run(WORKER, run)
        return run.node
    return asyncio.run(_rejoin_worker(run.existing, run))


def _join_control_plane(run: Join) -> ClusterSettings:
    intact = run.existing if _can_start(run.layout) else None
    try:
        workflow.run([Phase("discovery", _discover)], run)
    except SettingsError as error:
        if intact is None or not _has_same_ca(run):
            raise
        # The token may have expired since, or the quorum may need this very member.
        run.say(f"starting with this node's existing data, since it cannot join again: {error}")
        return intact
    if intact is not None and _has_same_ca(run):
        is_member = bool(intact.etcd_servers) or asyncio.run(
            etcd_members.is_active(intact, run.layout, run.keys.members)
        )
        if is_member:
            return intact
    storage.check_no_custom_datastore(run.layout)
    workflow.run(CONTROL_PLANE, run)
    return run.node


def _can_start(layout: Layout) -> bool:
    try:
        storage.check_state(layout)
    except SettingsError:
        return False
    return True


def _has_same_ca(run: Join) -> bool:
    """Returns False if the node has a CA certificate, and --ca-hash names another."""
    path = run.layout.pki / "ca.crt"
    return not run.options.ca_hash or not path.exists() or spki_hash(path.read_bytes()) == run.options.ca_hash


def _preflight(run: Join) -> None:
    layout, options, existing = run.layout, run.options, run.existing
    preflight.need_tools(existing.pods if existing else options.pods)
    check_finished(layout)
    storage.check_not_deleting(layout)
    storage.check_mounts(layout)
    if existing is None:
        return
    storage.check_volumes(layout)
    if existing.role != "worker" and not options.certificate_key:
        raise SettingsError(f"this host has a control plane of its own in {layout.state}; {PURGE} removes it")
    if existing.role == "worker" and options.certificate_key:
        raise SettingsError(
            f"this host is a worker of {existing.server}; run {PURGE} before making it a control-plane node"
        )
    if (name := options.node_name) and name != existing.node_name:
        raise SettingsError(
            f"--node-name: this node has {existing.node_name}; run {PURGE} before joining as {name}"
        )
    adoption.adopt(layout)


async def _discover(run: Join) -> None:
    """Verifies the cluster, and fetches its settings and keys. Changes nothing."""
    options, target = run.options, run.options.target
    own_names = [run.existing.node_name] if run.existing else record.names(run.layout, record.NODE)
    name = options.node_name or next(iter(own_names), os.uname().nodename.lower())
    run.ca = await discover(target, run.clock)
    run.say("the cluster's CA matches --ca-hash, and the token's signature is valid")
    async with run.client() as client:
        learned = await token_discovery.learn(client, target, name, rejoining=name in own_names)
        run.cluster_id = await identity.published(client)
        if options.certificate_key:
            run.keys = await control_plane_join.fetch(client, target, options.certificate_key)
    known = node_state.load(run.layout).cluster_id
    is_same = known == run.cluster_id if known and run.cluster_id else False
    if (run.existing or node_state.has_datastore(run.layout)) and not (is_same or _has_same_ca(run)):
        raise SettingsError(f"--ca-hash: this host belongs to another cluster; run {PURGE} to leave it")
    run.node = await asyncio.to_thread(node_ip.select, run.existing or learned, options.node_ip or "", target.server)
    if run.existing is None:
        await asyncio.to_thread(cidrs.check_joinable, run.node)
    if options.certificate_key:
        if run.keys.files["ca.crt"].encode().strip() != run.ca.strip():
            raise SettingsError("the uploaded keys have another CA; run `skiff token create --control-plane` again")
        pods = run.existing.pods if run.existing else options.pods
        run.node = msgspec.structs.replace(control_plane_join.control_plane_settings(run.node, run.keys), pods=pods)


def _stop(run: Join) -> None:
    if run.existing or record.exists(run.layout):
        teardown.stop_node(run.layout, run.say)
    startup.check_ports(run.node, run.layout)


def _mark_joining(run: Join) -> None:
    """Keeps `skiff up` from creating a second cluster with the keys of this one."""
    directories.check_path(run.layout)
    removal.record_preexisting(run.layout)
    node_state.update(run.layout, stage="joining", cluster_id=run.cluster_id, etcd_cluster_id="")


async def _request_certificates(run: Join) -> None:
    target = run.options.target
    async with run.client() as client:
        kubelet_ca = await worker_certificates.fetch_kubelet_ca(client, target.server)
        agents = await worker_certificates.obtain_agents(client, run.node.node_name, target.server, run.ca, run.clock)
    if run.existing is None:
        _mark_joining(run)
    directories.prepare(run.node, run.layout)
    bootstrap = certificates.kubeconfig(target.server, run.ca, token=target.token)
    worker_certificates.write(run.layout, run.ca, kubelet_ca, agents, bootstrap)
    run.say(f"certificates in {run.layout.kubeconfigs}")


def _write_keys(run: Join) -> None:
    if not node_state.has_datastore(run.layout):  # otherwise the node must be able to start until its member is removed
        _mark_joining(run)
    directories.prepare(run.node, run.layout)
    shared_keys.write_files(run.layout, run.keys)
    certificates.ensure(run.node, run.layout, run.clock)
    run.say(f"the cluster's keys, and certificates issued with them, in {run.layout.pki}")


async def _remove_old_member(run: Join) -> None:
    """Removes this node's previous etcd member.

    Success proves that the others have quorum, and so all acknowledged data.
    """
    if not run.node.etcd_servers:
        await etcd_members.remove_previous(run.node, run.existing, run.layout, run.keys.members, run.clock)


def _move_old_data_aside(run: Join) -> None:
    """Renames inside the data directory, which may be a mount point."""
    member = run.layout.etcd / "member"
    if member.exists():
        candidates = (member.with_name(f"member.replaced-{number}") for number in count(1))
        aside = member.rename(next(path for path in candidates if not os.path.lexists(path)))
        sync_directory(run.layout.etcd)
        run.say(f"the old member's data are in {aside}; delete them when you no longer need them")


async def _add_member(run: Join) -> None:
    if not run.node.etcd_servers:
        run.node = await etcd_members.add_learner(run.node, run.layout, run.keys.members, run.clock)
        run.say(f"added an etcd learner alongside {', '.join(run.node.store_peers)}; it votes once it has caught up")


def _mark_joined(run: Join) -> None:
    settings.save(run.layout.settings, run.node)
    node_state.update(run.layout, stage="joined")


async def _rejoin_worker(existing: ClusterSettings, run: Join) -> ClusterSettings:
    """Handles a worker that has joined before: replaces invalid credentials, or follows the control plane's new URL."""
    layout, options = run.layout, run.options
    if not _has_same_ca(run):
        if not options.token or not await _is_same_cluster(run):
            raise SettingsError(f"--ca-hash: this host belongs to another cluster; run {PURGE} to leave it")
        return await _renew_credentials(existing, run)
    if options.token:
        if (
            not (layout.pki / "ca.crt").exists()
            or worker_certificates.has_expired(layout, run.clock)
            or rotation_record.local_state(layout).unfinished
            or await worker_certificates.is_denied(layout, server_url(options.server or existing.server))
        ):
            return await _renew_credentials(existing, run)
        if not (layout.kubeconfigs / "kubelet.conf").exists():
            # The first join was interrupted before the kubelet had its certificate, and its token may have expired.
            ca = (layout.pki / "ca.crt").read_bytes()
            bootstrap = certificates.kubeconfig(existing.server, ca, token=options.token)
            write_private(layout.kubeconfigs / worker_certificates.BOOTSTRAP, bootstrap)
    if options.server and (server := server_url(options.server)) != existing.server:
        existing = await token_discovery.follow(existing, layout, server, run.clock)
        launch.restart_readers(layout, token_discovery.FILES)
        run.say(f"the control plane is at {server} now")
    return existing


async def _is_same_cluster(run: Join) -> bool:
    """Returns whether a cluster with another CA is this worker's own, after a CA rotation or a restore."""
    run.ca = await discover(run.options.target, run.clock)
    try:
        async with run.client() as client:
            data = await config_maps.read(client, CLUSTER_SETTINGS)
    except failures() as error:
        raise SettingsError(f"cannot read the cluster's identity: {error}; run the command again") from error
    if known := node_state.load(run.layout).cluster_id:
        return known == data.get(identity.KEY)
    return spki_hash((run.layout.pki / "ca.crt").read_bytes()) in data.get(published.RETIRED_CAS, "").split()


async def _renew_credentials(existing: ClusterSettings, run: Join) -> ClusterSettings:
    """Gets new certificates for a worker. It stays the same node, with its volumes."""
    layout, clock = run.layout, run.clock
    run.ca = await discover(run.options.target, clock)
    run.node = msgspec.structs.replace(existing, server=run.options.target.server)
    await _request_certificates(run)
    settings.save(layout.settings, run.node)
    if launch.restart_readers(layout, token_discovery.FILES):  # they still use the old ones
        deadline = clock.monotonic() + worker_certificates.APPROVAL_SECONDS
        while not (layout.kubeconfigs / "kubelet.conf").exists() and clock.monotonic() < deadline:
            await clock.sleep(worker_certificates.SERVING_PAUSE_SECONDS)
    return run.node


WORKER = [
    Phase("discovery", _discover),
    Phase("stop", _stop),
    Phase("certificates", _request_certificates),
    Phase("mark-joined", _mark_joined),
]

#: After discovery, unless the node is an active member already.
CONTROL_PLANE = [
    Phase("stop", _stop),
    Phase("keys", _write_keys),
    Phase("remove-old-member", _remove_old_member),
    Phase("mark-joining", _mark_joining),
    Phase("move-old-data-aside", _move_old_data_aside),
    Phase("add-member", _add_member),
    Phase("mark-joined", _mark_joined),
]
