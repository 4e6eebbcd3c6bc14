"""Reports the security measures that have failed in this node's components; see `component_base.safeguards`."""

import asyncio
import re
from collections.abc import AsyncIterator
from dataclasses import replace
from functools import partial

from component_base.clock import Clock
from component_base.safeguards import METRIC, Safeguard
from component_base.suggested_commands import shell_command
from kube_proxy.entry import HTTP_PROXY_CONFIG, http_proxy_pid
from kubeclient.kubeconfig import KubeConfig
from kubeclient.request_errors import failures
from skiff.health.api_clients import shared_client
from skiff.health.report import REQUEST_SECONDS, Result, describe_error, settle
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.host.preflight import Finding

SUBJECT = "safeguards"
_NFTABLES = "check that `nft list ruleset` works, and reboot if the kernel was upgraded"
#: What each failure means, and its usual remedy.
CONSEQUENCES = {
    Safeguard.ANTI_SPOOFING: (
        "its rules cannot be written, so pods can spoof addresses and evade NetworkPolicies",
        "the kernel needs nftables for bridges: run `modprobe nft_meta_bridge`",
    ),
    Safeguard.NETWORK_POLICIES: ("NetworkPolicies are not enforced, or their rules are outdated", _NFTABLES),
    Safeguard.BRIDGE_NETFILTER: (
        "NetworkPolicies are not enforced between this node's pods",
        "run `modprobe br_netfilter`, and set the sysctls net.bridge.bridge-nf-call-iptables and -ip6tables to 1",
    ),
    Safeguard.POD_ACCESS: (
        "its rules cannot be written, so hosts outside the cluster may pose as pods, and reach pod and cluster IPs",
        _NFTABLES,
    ),
    Safeguard.TUNNEL_FILTER: (
        "its rules cannot be written, so other hosts may inject pod traffic, and it may leave unencrypted",
        _NFTABLES,
    ),
    Safeguard.SERVICE_RULES: ("the rules of Services, including loadBalancerSourceRanges, are outdated", _NFTABLES),
    Safeguard.INGRESS_ROUTES: (
        "HAProxy lacks some current routes, so other or older routes may serve protected paths",
        "check that all nodes run the same version, and undo the last change to an Ingress or Gateway",
    ),
    Safeguard.AUDIT: ("audit events are being lost", "check the audit log's disk and the audit webhook"),
    Safeguard.CONFIG_RELOAD: (
        "a changed file for authentication, authorization, admission or encryption is not in force",
        "correct the file",
    ),
}


def failed_safeguards(metrics: str) -> list[Safeguard]:
    """Returns the failed safeguards in a component's metrics, which are in the Prometheus text format."""
    samples = re.findall(rf'^{METRIC}{{.*\bsafeguard="([^"]+)".*}} (\S+)$', metrics, re.MULTILINE)
    failed = {name for name, value in samples if float(value)}
    return [safeguard for safeguard in Safeguard if safeguard in failed]


async def check(node: ClusterSettings, layout: Layout, clock: Clock) -> AsyncIterator[Result]:
    """Yields a problem for each failed safeguard of kube-proxy and the apiserver."""
    address = node.extra_config.get("kube_proxy.metrics-bind-address") or f"127.0.0.1:{node.proxy_metrics_port}"
    servers = {
        "kube_proxy": KubeConfig(f"http://127.0.0.1{address}" if address.startswith(":") else f"http://{address}")
    }
    if node.role != "worker":
        servers["apiserver"] = replace(KubeConfig.load(layout.super_admin_kubeconfig), others=None)
    attempts = (settle(partial(_inspect, name, config, node.pods), clock) for name, config in servers.items())
    for results in await asyncio.gather(*attempts):
        for result in results:
            is_about_routes = isinstance(result, Finding) and result.subject == Safeguard.INGRESS_ROUTES
            if is_about_routes and _haproxy_cannot_start(layout):
                continue  # no outdated route is served, and the check of HAProxy names the cause
            yield result


def _haproxy_cannot_start(layout: Layout) -> bool:
    return (layout.http_proxy / HTTP_PROXY_CONFIG).exists() and not http_proxy_pid(layout.http_proxy)


async def _inspect(component: str, config: KubeConfig, has_pods: bool) -> list[Finding]:
    log_hint = f"`{shell_command('skiff logs', component)}` shows the error"
    try:
        async with asyncio.timeout(REQUEST_SECONDS), shared_client(config) as client:
            metrics = await client.get_bytes("/metrics", {"name[]": METRIC}, accept="*/*")
    except failures() as error:
        # A note, since a component that does not respond is a problem of its own.
        detail = "not checked: cannot read its metrics"
        return [
            Finding(
                f"{SUBJECT} of {component}",
                False,
                detail,
                log_hint,
                fatal=False,
                is_note=True,
                reason="NotChecked",
                errors=(describe_error(error),),
            )
        ]
    findings = []
    for safeguard in failed_safeguards(metrics.decode()):
        if has_pods or safeguard not in (Safeguard.ANTI_SPOOFING, Safeguard.BRIDGE_NETFILTER):
            consequence, remedy = CONSEQUENCES[safeguard]
            findings.append(
                Finding(safeguard.value, False, consequence, f"{log_hint}; {remedy}", reason="SafeguardFailed")
            )
    return findings
