"""`skiff join`: make this host a worker, or a further master, of a cluster that runs elsewhere."""

import asyncio
import os
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import click
import msgspec

from component_base.clock import Clock, SystemClock
from component_base.pki import spki_hash, write_private
from kubeclient.kubeconfig import KubeConfig
from kubeclient.rest import RestClient
from skiff.cluster.config import plan, settings
from skiff.cluster.config.settings import PURGE, ClusterSettings, Layout, SettingsError
from skiff.cluster.host import directories, preflight
from skiff.cluster.membership import control_plane_join, token_discovery
from skiff.cluster.membership.token_discovery import Invitation, discover, invitation, server_url
from skiff.cluster.phases.startup import bring_up
from skiff.cluster.pki import certificates, worker_certificates
from skiff.cluster.pki.shared_keys import check_key
from skiff.cluster.supervisor import launch
from skiff.commands.conventions import STATE_DIR, Progress, stop
from skiff.commands.up import EXTRA_CONFIG, NODE_IP, PODS, REGISTRY_MIRROR, check_extra_flags, extra_flags


@dataclass(frozen=True, slots=True)
class JoinOptions:
    """The flags. `certificate_key` is empty for workers; `invited` may be empty if the host has joined before."""

    invited: tuple[str, str, str]
    node_name: str | None
    node_ip: str | None
    certificate_key: str
    pods: bool


@click.command(short_help="make this host a worker or a further master of a cluster")
@click.option("--server", default="", help="URL of the cluster's apiserver, https://HOST:PORT.")
@click.option("--token", default="", help="A token made there by `skiff token create`.")
@click.option("--ca-hash", default="", help="sha256:… of the cluster's authority, from the same place.")
@click.option("--control-plane", "as_master", is_flag=True, help="Make this host a further master.")
@click.option("--certificate-key", default="", help="Opens the shared keys; `skiff token create --control-plane`.")
@click.option("--node-name", help="Name of this node; the host's name by default.")
@click.option("--node-ip", help=NODE_IP)
@STATE_DIR
@PODS
@REGISTRY_MIRROR
@EXTRA_CONFIG
@click.option("--wait/--no-wait", default=True, show_default=True, help="Wait until the node is Ready.")
def join(
    server: str,
    token: str,
    ca_hash: str,
    as_master: bool,
    certificate_key: str,
    node_name: str | None,
    node_ip: str | None,
    state_dir: Path,
    pods: bool | None,
    registry_mirrors: dict[str, str],
    extra: tuple[str, ...],
    wait: bool,
) -> None:
    """Make this host a worker, or a further master with --control-plane.

    Once it has joined, the command (or `skiff up`) starts it again without a token.
    """
    clock = SystemClock()
    progress, layout = Progress(clock), Layout.of(state_dir)
    try:
        settings.check_mirrors({registry: url for registry, url in registry_mirrors.items() if url})
        if pods is False and not as_master:
            raise SettingsError("--no-pods: a worker is there for pods; add --control-plane, or leave it out")
        if as_master:
            check_key(certificate_key)
        elif certificate_key:
            raise SettingsError("--certificate-key: it is for masters; add --control-plane, or leave it out")
        given: dict[str, Any] = {"registry_mirrors": registry_mirrors} if registry_mirrors else {}
        if extra:  # checked before the cluster knows of this host
            given["extra_config"] = extra_flags(extra)
            like = ClusterSettings(node_name="", role="control-plane" if as_master else "worker", **given)
            check_extra_flags(like.extra_config, plan.processes(like, layout))
        wish = JoinOptions((server, token, ca_hash), node_name, node_ip, certificate_key, pods is not False)
        wanted = asyncio.run(joined(layout, wish, clock, progress))
        wanted = settings.merge(wanted, msgspec.structs.replace(wanted, **given), frozenset(given))
        asyncio.run(bring_up(wanted, layout, clock, progress.say, wait))
    except KeyboardInterrupt:
        stop("interrupted; what has started goes on: `skiff status` shows it, `skiff down` stops it", 130)
    if wanted.role == "worker":
        click.echo(f"\nThis host is node {wanted.node_name} of {wanted.server}.")
    else:
        click.echo(f"\nThis host is master {wanted.node_name}; its apiserver is {wanted.server}.")


async def joined(layout: Layout, wish: JoinOptions, clock: Clock, progress: Progress) -> ClusterSettings:
    """Settings of a host whose identities are on disk, asked for now or earlier. Raises SettingsError."""
    preflight.need_root("joining a cluster needs root, for containers and network")
    preflight.need_tools(wish.pods)
    existing = settings.load(layout.settings)
    if existing is not None:
        again = _again(existing, layout, wish)
        if again.role == "worker" and wish.invited[1] and worker_certificates.identity_has_ended(layout, clock):
            again = await _new_identity(again, layout, invitation(*wish.invited), clock, progress)
            if launch.restart_readers(
                layout, token_discovery.FILES
            ):  # the host has slept, and they go on with the old ones
                end = clock.monotonic() + worker_certificates.APPROVAL_SECONDS
                while worker_certificates.identity_has_ended(layout, clock) and clock.monotonic() < end:
                    await clock.sleep(worker_certificates.SERVING_PAUSE_SECONDS)
            return again
        server = server_url(wish.invited[0]) if wish.invited[0] else again.server
        if again.role == "worker" and server != again.server:
            again = await token_discovery.follow(again, layout, server, clock)
            launch.restart_readers(layout, token_discovery.FILES)
            progress.say(f"the control plane is at {server} now")
        return again
    invited = invitation(*wish.invited)
    named = (wish.node_name or os.uname().nodename.lower(), wish.node_ip or "")
    if wish.certificate_key:
        return await control_plane_join.join(
            layout, invited, wish.certificate_key, named, wish.pods, clock, progress.say
        )
    return await _first_time(layout, invited, named, clock, progress)


def _again(existing: ClusterSettings, layout: Layout, wish: JoinOptions) -> ClusterSettings:
    """Joins a second time: the certificates exist, so only the arguments are checked again."""
    _, token, ca_hash = wish.invited
    is_ours = not ca_hash or spki_hash((layout.pki / "ca.crt").read_bytes()) == ca_hash
    if existing.role != "worker":
        if wish.certificate_key and is_ours:
            return existing
        raise SettingsError(f"this host has a control plane of its own in {layout.state}; {PURGE} removes it")
    if wish.certificate_key:
        raise SettingsError(f"this host is a worker of {existing.server}; {PURGE} must come first to make it a master")
    if not is_ours:
        raise SettingsError(f"--ca-hash: this host belongs to another cluster; {PURGE} makes it leave")
    for flag, given, have in (
        ("--node-name", wish.node_name, existing.node_name),
        ("--node-ip", wish.node_ip, ",".join(existing.node_ips)),
    ):
        if given and given != have:
            raise SettingsError(f"{flag}: this node has {have}; {PURGE} must come first to join as {given}")
    if token and not (layout.kubeconfigs / "kubelet.conf").exists():
        # The first join was interrupted before the kubelet had its certificate, and its token may have expired.
        ca = (layout.pki / "ca.crt").read_bytes()
        bootstrap = certificates.kubeconfig(existing.server, ca, token=token)
        write_private(layout.kubeconfigs / worker_certificates.BOOTSTRAP, bootstrap)
    return existing


async def _new_identity(
    existing: ClusterSettings, layout: Layout, invited: Invitation, clock: Clock, progress: Progress
) -> ClusterSettings:
    """For a worker that was off, or slept, until its certificates ended. It stays the same node, with its volumes."""
    ca = await discover(invited, clock)
    async with RestClient(KubeConfig(invited.server, ca, token=invited.token), "skiff", clock) as client:
        kubelet_ca = await worker_certificates.kubelet_authority(client, invited.server)
        agents = await worker_certificates.obtain_agents(client, existing.node_name, invited.server, ca, clock)
    bootstrap = certificates.kubeconfig(invited.server, ca, token=invited.token)
    worker_certificates.write(layout, ca, kubelet_ca, agents, bootstrap)
    progress.say("new certificates for this node, whose own had ended")
    moved = msgspec.structs.replace(existing, server=invited.server)
    settings.save(layout.settings, moved)
    return moved


async def _first_time(
    layout: Layout, invited: Invitation, node: tuple[str, str], clock: Clock, progress: Progress
) -> ClusterSettings:
    name, node_ip = node
    ca = await discover(invited, clock)
    progress.say("the cluster's authority has the hash that was given, and the token signed for it")
    async with RestClient(KubeConfig(invited.server, ca, token=invited.token), "skiff", clock) as client:
        wanted = await asyncio.to_thread(preflight.located, await token_discovery.learn(client, invited, name), node_ip)
        if problem := launch.taken_ports(wanted):
            raise SettingsError(problem)
        kubelet_ca = await worker_certificates.kubelet_authority(client, invited.server)
        agents = await worker_certificates.obtain_agents(client, name, invited.server, ca, clock)
    directories.prepare(wanted, layout)
    bootstrap = certificates.kubeconfig(invited.server, ca, token=invited.token)
    worker_certificates.write(layout, ca, kubelet_ca, agents, bootstrap)
    # Written last: a join that was interrupted before is simply repeated.
    settings.save(layout.settings, wanted)
    progress.say(f"certificates in {layout.kubeconfigs}")
    return wanted
