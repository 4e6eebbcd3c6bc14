"""The cluster health checks of `skiff doctor`. Each finding has a one-sentence problem and a suggested fix.

`skiff up` handles a changed node IP and expired certificates where possible.
"""

import shutil
from collections.abc import Iterator
from pathlib import Path

from component_base.clock import Clock
from component_base.hosts import has_address
from component_base.pki import LEAF_DAYS
from skiff.cluster.config.plan import UNPRIVILEGED
from skiff.cluster.config.settings import EXTERNAL_ETCD_FILES, ClusterSettings, Layout, SettingsError
from skiff.cluster.host import fallback_address, preflight, storage
from skiff.cluster.host.preflight import Finding
from skiff.cluster.membership import versions
from skiff.cluster.pki import certificates, rotation_record, worker_certificates
from skiff.cluster.supervisor import launch, status

#: Below this fraction of free disk space, the kubelet rejects new pods and deletes images.
LEAST_FREE = 0.15
SOON_DAYS = 14.0
#: The clocks of two hosts may differ a little.
MINUTE_SECONDS = 60.0


def inspect_node(layout: Layout) -> Iterator[Finding]:
    """Yields problems only: missing data, and components that run outdated code. Works without settings, too."""
    try:
        storage.check(layout)
    except SettingsError as error:
        yield Finding("data", False, "this node cannot start", str(error))
    if launch.supervisor_pid(layout) and launch.is_shutting_down(layout):
        advice = "this node is partly stopped; run `skiff down` to finish that, or `skiff up`"
        yield Finding("supervisor", False, "shutting down", advice)
    if names := versions.outdated(layout):
        detail = f"skiff's code has changed, but the old code is still running in {', '.join(names)}"
        yield Finding("version", False, detail, "`skiff upgrade` restarts them; pods keep running", fatal=False)


def inspect_cluster(node: ClusterSettings, layout: Layout, clock: Clock) -> Iterator[Finding]:
    """Yields findings on certificates, clock, node IP, disks and components. Read-only; contacts no other host."""
    try:
        ends = certificates.expiries(layout, clock)
    except SettingsError as error:
        ends = []
        yield Finding("certificates", False, str(error), "run `skiff up`; if that fails, restore the file")
    # A notBefore in the future means that the clock was set back.
    ahead = max((each.begin for each in ends), default=0.0) - clock.now()
    is_right = ahead <= MINUTE_SECONDS
    said = "consistent with certificates" if is_right else f"{ahead / 3600:.1f} h before certificates are valid"
    advice = "set the clock (`timedatectl set-ntp true`); if it was wrong when they were issued, `skiff certs renew`"
    yield Finding("clock", is_right, said, advice)
    yield from _inspect_addresses(node)
    if node.role == "worker" and worker_certificates.has_expired(layout, clock):
        advice = worker_certificates.rejoin_advice(node.node_name)
        yield Finding("node credentials", False, "its certificate has expired", advice)
    # Certificates expire with their CA, and nothing rotates a CA automatically.
    last = [one for one in ends if one.name.endswith("ca") and one.days < LEAF_DAYS]
    for first in (last or ends)[:1]:
        said = f"{first.name} expires in {first.days:.0f} days" if first.days > 0 else f"{first.name} has expired"
        yield Finding("certificates", not last and first.days > SOON_DAYS, said, _renewal(first.name), first.days <= 0)
    if rotation := rotation_record.local_state(layout).unfinished:
        advice = f"run `skiff certs rotate-{rotation}` on a control-plane node to complete it"
        yield Finding("key rotation", False, "unfinished: the old keys are still in use", advice, fatal=False)
    seen = set()
    for directory in (layout.state, layout.logs):  # may be on one disk
        if directory.exists() and directory.stat().st_dev not in seen:
            seen.add(directory.stat().st_dev)
            usage = shutil.disk_usage(directory)
            share = usage.free / usage.total
            said = f"{share:.0%} free, {usage.free / 1024**3:.1f} GiB"
            advice = "free some space: disk pressure evicts pods, and a full disk blocks datastore writes"
            yield Finding(f"disk of {directory}", share > LEAST_FREE, said, advice, fatal=share < LEAST_FREE / 10)
    if not launch.supervisor_pid(layout):
        taken = launch.taken_ports(node)
        yield Finding("components", not taken, taken or "stopped, and their ports are free", "stop that process")
        return
    for version in node.versions if node.pods else ():  # the kubelet has turned it on
        switch = "net.ipv4.ip_forward" if version == 4 else "net.ipv6.conf.all.forwarding"
        is_on = Path("/proc/sys", *switch.split(".")).read_text().strip() != "0"
        said = "on" if is_on else "off: pods cannot reach external hosts or pods on other nodes"
        yield Finding(f"IPv{version} forwarding", is_on, said, f"sysctl -w {switch}=1")
    for process in status.processes(layout.status):
        is_well, said = process.state == "ready", process.state
        if process.last_exit:
            said += f"; previously it {process.last_exit}" if is_well else f": {process.last_exit}"
        yield Finding(process.name, is_well, said, f"see `skiff logs {process.name}`")
        if process.name in UNPRIVILEGED and process.pid and not process.uid:
            advice = "run `skiff down`, then `skiff up` without SKIFF_SANDBOX=no"
            yield Finding(f"user of {process.name}", False, "root, without a sandbox", advice, fatal=False)


def _inspect_addresses(node: ClusterSettings) -> Iterator[Finding]:
    for version, address in zip(node.versions, node.node_ips, strict=False):
        is_kept, is_here = fallback_address.is_kept(address), has_address(address)
        said = address if is_here else f"this host no longer has {address}, which the cluster uses"
        if is_kept:
            said = f"no network gives this host {address} any more, so only this host reaches its cluster there"
        other = preflight.primary_ip(version, preflight.INNER_DEVICES)
        advice = f"`skiff up` changes it to {other}" if other else f"{preflight.lacks(version)}; give it one"
        is_pinned = address in node.explicit_node_ips or bool(node.node_interface)
        if is_pinned:
            advice = "bring its interface up, or change it with `skiff up --node-ip=ADDRESS` or `--node-ip=auto`"
        yield Finding("address of this node", is_here and not is_kept, said, advice, fatal=is_pinned or not is_here)


def _renewal(name: str) -> str:
    """How to replace the certificate that `certificates.expiries` calls `name`."""
    is_authority = name.endswith("ca")
    if f"{name}.crt" in EXTERNAL_ETCD_FILES:
        directory = "a new DIRECTORY" if is_authority else "its DIRECTORY"
        return (
            f"run `skiff certs store` with {directory}, install the etcd members' certificates, and run `skiff up "
            "--etcd-certificates DIRECTORY` on each control-plane node"
        )
    return (
        "run `skiff certs rotate-ca`; after the expiry, on each control-plane node"
        if is_authority
        else "`skiff up` renews it"
    )
