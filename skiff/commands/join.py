"""`skiff join`: make this host a worker, or an additional control-plane node, of a cluster that runs elsewhere."""

from dataclasses import replace
from pathlib import Path
from typing import Any

import click
import msgspec

from component_base.clock import SystemClock
from skiff.cluster import workflow
from skiff.cluster.config import component_processes, settings
from skiff.cluster.config.settings import ClusterSettings, Layout, SettingsError
from skiff.cluster.connectivity import checks, diagnosis
from skiff.cluster.host import preflight
from skiff.cluster.membership import pod_network
from skiff.cluster.phases.join import JoinOptions, join_node
from skiff.cluster.phases.startup import start_node
from skiff.cluster.pki.shared_keys import check_key
from skiff.commands.conventions import STATE_DIR, ProgressPrinter, fail
from skiff.commands.findings import print_findings
from skiff.commands.network_options import BEHIND_NAT, NODE_EXTERNAL_IP, POD_MTU
from skiff.commands.up import EXTRA_CONFIG, NODE_IP_HELP, PODS, REGISTRY_MIRROR, check_extra_flags, parse_extra_config


@click.command(short_help="Join a cluster as a worker or control-plane node.")
@click.option("--server", default="", help="URL of the cluster's apiserver, https://HOST:PORT.")
@click.option("--token", default="", help="Join token, from `skiff token create`.")
@click.option("--ca-hash", default="", help="Hash of the cluster's CA (sha256:…), from `skiff token create`.")
@click.option("--ca-data", default="", help="The CA certificate in base64, if the cluster rejects anonymous requests.")
@click.option("--control-plane", "control_plane", is_flag=True, help="Make this host an additional control-plane node.")
@click.option(
    "--certificate-key", default="", help="Key that decrypts the shared CAs, from `skiff token create --control-plane`."
)
@click.option("--node-name", help="Name of this node. Default: the hostname.")
@click.option("--node-ip", help=NODE_IP_HELP)
@NODE_EXTERNAL_IP
@BEHIND_NAT
@POD_MTU
@STATE_DIR
@PODS
@REGISTRY_MIRROR
@EXTRA_CONFIG
@click.option(
    "--wait/--no-wait", default=True, show_default=True, help="Wait until the node is Ready; test connectivity."
)
def join(
    server: str,
    token: str,
    ca_hash: str,
    ca_data: str,
    control_plane: bool,
    certificate_key: str,
    node_name: str | None,
    node_ip: str | None,
    state_dir: Path,
    pods: bool | None,
    registry_mirrors: dict[str, str],
    extra: tuple[str, ...],
    wait: bool,
    **network: Any,
) -> None:
    """Make this host a worker, or an additional control-plane node with --control-plane.

    Once it has joined, the command (or `skiff up`) starts it again without a token. On a control-plane node whose
    datastore is lost, damaged or outdated, it replaces the etcd member and keeps the volumes.
    """
    clock = SystemClock()
    progress = ProgressPrinter(clock)
    layout = Layout.of(state_dir)
    try:
        settings.check_mirrors({registry: url for registry, url in registry_mirrors.items() if url})
        if pods is False and not control_plane:
            raise SettingsError("--no-pods: requires --control-plane, since a worker must run pods")
        if control_plane:
            check_key(certificate_key)
        elif certificate_key:
            raise SettingsError("--certificate-key: requires --control-plane")
        overrides: dict[str, Any] = {"registry_mirrors": registry_mirrors} if registry_mirrors else {}
        overrides |= {name: value for name, value in network.items() if value is not None}
        if control_plane and network["behind_nat"]:
            raise SettingsError("--behind-nat is for workers; a control-plane node behind NAT needs --node-external-ip")
        if extra:  # checked before the cluster knows of this host
            overrides["extra_config"] = parse_extra_config(extra)
            provisional = ClusterSettings(
                node_name="", role="control-plane" if control_plane else "worker", **overrides
            )
            check_extra_flags(provisional.extra_config, component_processes.processes(provisional, layout))
        options = JoinOptions(server, token, ca_hash, node_name, node_ip, certificate_key, pods is not False, ca_data)
        options = replace(options, behind_nat=network["behind_nat"])
        preflight.require_root("joining a cluster needs root, for containers and network")
        with workflow.lock(layout, progress.report):
            node = join_node(layout, options, clock, progress.report)
            node = settings.merge(node, msgspec.structs.replace(node, **overrides), frozenset(overrides))
            pod_network.check_flags(node, overrides)
            start_node(node, layout, progress.report, wait)
        if wait:
            _test_connectivity(node, layout, progress)
    except KeyboardInterrupt:
        fail("interrupted; started components keep running: see `skiff status`, or run `skiff down`", 130)
    if node.role == "worker":
        click.echo(f"\nThis host is node {node.node_name} of {node.server}.")
    else:
        click.echo(f"\nThis host is control-plane node {node.node_name}; its apiserver is {node.server}.")


def _test_connectivity(node: ClusterSettings, layout: Layout, progress: ProgressPrinter) -> None:
    progress.report("testing connectivity")
    findings = diagnosis.inspect_network(node, layout, SystemClock(), diagnosis.JOIN_SECONDS, progress.report)
    print_findings(findings)
    if failed := dict.fromkeys(finding.subject for finding in findings if checks.has_failed(finding)):
        fail(
            f"{node.node_name} has joined, but the connectivity test failed ({', '.join(failed)}); "
            "fix the cause shown above, then run `skiff doctor`"
        )
