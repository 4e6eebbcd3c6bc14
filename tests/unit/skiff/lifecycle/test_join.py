"""Joining with an apiserver in the same process: first the CA's hash is checked, then secrets are sent; one sentence
for each error.
"""

from __future__ import annotations

import asyncio
import base64
import json
import os
import ssl
from contextlib import nullcontext
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import httpx
import msgspec
import pytest
import yaml
from cryptography import x509

from component_base.clock import SystemClock
from component_base.durability import write_file, write_private
from component_base.pki import CertificateAuthority, CertificateUsage, KeyPair, spki_hash
from component_base.source_version import source_hash
from contracts.cluster_info import signature
from kubeclient import certificate_files
from kubeclient.certificate_request import CertificateSubject
from kubeclient.kubeconfig import KubeConfig
from kubeclient.rest import RestClient
from skiff.errors import CommandError
from skiff.lifecycle import join
from skiff.node import workflow
from skiff.node.addons import bootstrap_manifests
from skiff.node.config import component_processes, settings
from skiff.node.config.ports import ComponentPorts
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.membership import control_plane_join, node_versions, token_discovery
from skiff.node.membership.token_discovery import JoinTarget
from skiff.node.supervisor import launch
from skiff.pki import certificates, config_maps, worker_certificates
from skiff.pki.rotation_record import Rotation, RotationPhase
from skiff.pki.shared_keys import SharedKeys
from tests.support.manual_clock import ManualClock
from tests.support.quick_clock import QuickClock

TOKEN = "abcdef.0123456789abcdef"
SERVER = "https://10.0.0.1:6443"
CLUSTER = ClusterSettings(node_name="cp", node_ip="10.0.0.1", service_cidr="10.97.0.0/16", cluster_domain="lab.local")


@pytest.fixture(scope="module")
def root_ca() -> CertificateAuthority:
    return CertificateAuthority.create("kubernetes")


def invited(root_ca: CertificateAuthority) -> JoinTarget:
    return JoinTarget(SERVER, TOKEN, spki_hash(root_ca.certificate_pem))


def client(*responses: tuple[str, int, dict[str, Any]]) -> RestClient:
    """Responds by the end of the path; all other paths give 404."""

    def answer(request: httpx.Request) -> httpx.Response:
        for end, code, body in responses:
            if request.url.path.endswith(end):
                return httpx.Response(code, json=body)
        status = {"kind": "Status", "code": 404, "reason": "NotFound", "message": "not found"}
        return httpx.Response(404, json=status)

    return RestClient(KubeConfig(SERVER, token=TOKEN), transport=httpx.MockTransport(answer))


def settings_map() -> tuple[str, int, dict[str, Any]]:
    return "/configmaps/skiff-settings", 200, bootstrap_manifests.cluster_settings(CLUSTER)


def test_the_server_may_be_given_without_scheme_and_port() -> None:
    good = "sha256:" + "a" * 64
    assert token_discovery.parse_join_target("10.0.0.1", TOKEN, good).server == SERVER
    assert token_discovery.parse_join_target("https://[fd00::1]:7443/", TOKEN, good).server == "https://[fd00::1]:7443"


@pytest.mark.parametrize(
    ("server", "token", "ca_hash", "flag"),
    [
        ("", TOKEN, "sha256:" + "a" * 64, "--server"),
        ("http://10.0.0.1", TOKEN, "sha256:" + "a" * 64, "--server"),
        ("https://10.0.0.1:x", TOKEN, "sha256:" + "a" * 64, "--server"),
        ("https://10.0.0.1/path", TOKEN, "sha256:" + "a" * 64, "--server"),
        (SERVER, "abc", "sha256:" + "a" * 64, "--token"),
        (SERVER, TOKEN, "sha256:abc", "--ca-hash"),
    ],
)
def test_invalid_flag_is_reported(server: str, token: str, ca_hash: str, flag: str) -> None:
    with pytest.raises(CommandError, match=flag):
        token_discovery.parse_join_target(server, token, ca_hash)


def test_ca_with_matching_hash_is_trusted(root_ca: CertificateAuthority) -> None:
    shown = bootstrap_manifests.cluster_info(root_ca.certificate_pem.decode(), SERVER)
    assert token_discovery.verified_ca(shown, invited(root_ca)) == root_ca.certificate_pem


def test_ca_with_other_hash_is_untrusted(root_ca: CertificateAuthority) -> None:
    shown = bootstrap_manifests.cluster_info(CertificateAuthority.create("kubernetes").certificate_pem.decode(), SERVER)
    with pytest.raises(CommandError, match=r"--ca-hash: .* no credentials were sent"):
        token_discovery.verified_ca(shown, invited(root_ca))


def test_extra_ca_in_bundle_is_untrusted(root_ca: CertificateAuthority) -> None:
    """An attacker between the hosts could add an authority of his own behind the real one."""
    other = CertificateAuthority.create("kubernetes").certificate_pem
    for both in (root_ca.certificate_pem + other, other + root_ca.certificate_pem):
        shown = bootstrap_manifests.cluster_info(both.decode(), SERVER)
        assert token_discovery.verified_ca(shown, invited(root_ca)) == root_ca.certificate_pem


@pytest.mark.parametrize(
    ("signer", "is_trusted"), [(TOKEN, True), ("abcdef.another012345678", False), ("other0.0123456789abcdef", False)]
)
async def test_cluster_info_has_to_be_signed_with_the_token(
    root_ca: CertificateAuthority, signer: str, is_trusted: bool
) -> None:
    shown = bootstrap_manifests.cluster_info(root_ca.certificate_pem.decode(), SERVER)
    identifier, _, secret = signer.partition(".")
    shown["data"][f"jws-kubeconfig-{identifier}"] = signature(shown["data"]["kubeconfig"], identifier, secret)
    asking = token_discovery.discover(invited(root_ca), QuickClock(), client(("/cluster-info", 200, shown)))
    if is_trusted:
        assert await asking == root_ca.certificate_pem
    else:
        with pytest.raises(CommandError, match=r"--token: cluster-info is not signed with it: it is wrong or has exp"):
            await asking


@pytest.mark.parametrize("data", [{}, {"kubeconfig": "]["}, {"kubeconfig": "clusters: []"}])
def test_cluster_info_without_ca_is_rejected(root_ca: CertificateAuthority, data: dict[str, str]) -> None:
    with pytest.raises(CommandError, match="contains no CA"):
        token_discovery.verified_ca({"data": data}, invited(root_ca))


async def test_a_worker_learns_the_clusters_settings(root_ca: CertificateAuthority) -> None:
    learnt = await token_discovery.fetch_settings(client(settings_map()), invited(root_ca), "w")
    assert (learnt.role, learnt.server) == ("worker", SERVER)
    assert (learnt.service_cidr, learnt.cluster_domain) == ("10.97.0.0/16", "lab.local")
    assert learnt.dns_ip == "10.97.0.10"


@pytest.mark.parametrize(("ready", "free"), [("True", False), ("Unknown", True)])
async def test_the_name_of_a_ready_node_is_taken(root_ca: CertificateAuthority, ready: str, free: bool) -> None:
    node = {"status": {"conditions": [{"type": "Ready", "status": ready}]}}
    asking = token_discovery.fetch_settings(client(settings_map(), ("/nodes/w", 200, node)), invited(root_ca), "w")
    if free:
        assert (await asking).node_name == "w"
    else:
        with pytest.raises(CommandError, match="--node-name: a node w is in this cluster"):
            await asking


@pytest.mark.parametrize(("code", "sentence"), [(401, "wrong or has expired"), (403, "does not allow joining")])
async def test_rejected_token_is_reported(root_ca: CertificateAuthority, code: int, sentence: str) -> None:
    status = {"kind": "Status", "code": code, "reason": "Unauthorized", "message": "no"}
    with pytest.raises(CommandError, match=f"--token: it .*{sentence}"):
        await token_discovery.fetch_settings(client(("skiff-settings", code, status)), invited(root_ca), "w")


async def test_agents_request_own_certificates(root_ca: CertificateAuthority) -> None:
    requested: list[dict[str, Any]] = []

    def answer(request: httpx.Request) -> httpx.Response:
        if request.method == "POST":
            requested.append(json.loads(request.content))
            return httpx.Response(201, json={"metadata": {"name": f"csr-{len(requested)}"}})
        certificate = root_ca.issue("x").certificate
        return httpx.Response(200, json={"status": {"certificate": base64.b64encode(certificate).decode()}})

    api = RestClient(KubeConfig(SERVER, token=TOKEN), transport=httpx.MockTransport(answer))
    created = await worker_certificates.request_agent_kubeconfigs(
        api, "w", SERVER, root_ca.certificate_pem, SystemClock()
    )
    assert sorted(created) == ["cluster-dns.conf", "kube-proxy.conf"]
    assert {body["spec"]["signerName"] for body in requested} == {"kubernetes.io/kube-apiserver-client"}
    assert all(body["spec"]["usages"] == ["digital signature", "client auth"] for body in requested)
    proxy, dns = (x509.load_pem_x509_csr(base64.b64decode(body["spec"]["request"])).subject for body in requested)
    assert proxy.rfc4514_string() == "CN=system:node-agent:w,O=system:node-agents"
    assert dns.rfc4514_string() == "CN=system:node-dns:w,O=system:node-dns"
    document = yaml.safe_load(created["kube-proxy.conf"])
    assert document["clusters"][0]["cluster"]["server"] == SERVER


def test_a_host_that_joins_keeps_past_states_for_as_long_as_the_others() -> None:
    """Any control plane node may compact the datastore next, with its own interval."""
    published = bootstrap_manifests.cluster_settings(msgspec.structs.replace(CLUSTER, history=3600))["data"]
    learnt = token_discovery.worker_settings(published, SERVER, "m2")
    assert control_plane_join.control_plane_settings(learnt, SharedKeys(files={}, apiserver_port=6443)).history == 3600
    without = bootstrap_manifests.cluster_settings(CLUSTER)["data"]
    assert "history" not in without, "it would take back what another control-plane node has published"
    assert token_discovery.worker_settings(without, SERVER, "m2").history == 0


def test_joining_control_plane_inherits_token_setting(tmp_path: Path) -> None:
    published = bootstrap_manifests.cluster_settings(msgspec.structs.replace(CLUSTER, classic_tokens=False))["data"]
    learnt = token_discovery.worker_settings(published, SERVER, "m2")
    expected = control_plane_join.control_plane_settings(learnt, SharedKeys(files={}, apiserver_port=6443))
    assert not expected.classic_tokens
    assert "--classic-tokens=false" in component_processes.controller_manager(expected, Layout.of(tmp_path)).argv


def test_worker_runs_only_node_components(tmp_path: Path) -> None:
    expected = token_discovery.worker_settings(bootstrap_manifests.cluster_settings(CLUSTER)["data"], SERVER, "w")
    processes = {process.name: process for process in component_processes.processes(expected, Layout.of(tmp_path))}
    assert sorted(processes) == ["cluster_dns", "containerd", "cri_shim", "kube_proxy", "kubelet"]
    assert f"--bootstrap-kubeconfig={tmp_path}/kubeconfig/bootstrap-kubelet.conf" in processes["kubelet"].argv


def test_files_of_a_worker_keep_the_token_private(tmp_path: Path, root_ca: CertificateAuthority) -> None:
    layout = Layout.of(tmp_path)
    bootstrap = certificates.kubeconfig(SERVER, root_ca.certificate_pem, token=TOKEN)
    worker_certificates.write(layout, root_ca.certificate_pem, b"", {"kube-proxy.conf": b"x"}, bootstrap)
    assert (layout.pki / "ca.crt").read_bytes() == root_ca.certificate_pem
    assert (layout.kubeconfigs / "bootstrap-kubelet.conf").stat().st_mode & 0o777 == 0o600


@pytest.mark.parametrize("name", ["", "Under_score", "UPPER"])
def test_invalid_node_name_is_rejected(name: str) -> None:
    with pytest.raises(CommandError, match="--node-name"):
        token_discovery.worker_settings(bootstrap_manifests.cluster_settings(CLUSTER)["data"], SERVER, name)


async def test_a_certificate_for_another_name_is_explained(root_ca: CertificateAuthority, tmp_path: Path) -> None:
    files = tmp_path / "server.crt", tmp_path / "server.key"
    root_ca.issue("kube-apiserver", ips=["10.0.0.1"], usages=CertificateUsage.SERVER).write(*files)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*files)
    server = await asyncio.start_server(lambda reader, writer: writer.close(), "127.0.0.1", 0, ssl=context)
    url = f"https://127.0.0.1:{server.sockets[0].getsockname()[1]}"
    api = RestClient(KubeConfig(url, root_ca.certificate_pem, token=TOKEN))
    requested = JoinTarget(url, TOKEN, spki_hash(root_ca.certificate_pem))
    try:
        with pytest.raises(CommandError, match=r"--server: .*`skiff up --apiserver-name 127.0.0.1`"):
            await token_discovery.fetch_settings(api, requested, "w")
    finally:
        server.close()
        await api.close()


async def test_a_kubelet_counts_as_serving_once_its_certificate_is_the_clusters(
    root_ca: CertificateAuthority, tmp_path: Path
) -> None:
    layout = Layout.of(tmp_path)
    write_file(layout.pki / "kubelet-ca.crt", root_ca.certificate_pem, 0o644)
    verdicts = {}
    for name, signer in (("own", CertificateAuthority.create("self")), ("cluster", root_ca)):
        files = tmp_path / f"{name}.crt", tmp_path / f"{name}.key"
        signer.issue("system:node:w", ips=["127.0.0.1"], usages=CertificateUsage.SERVER).write(*files)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(*files)
        server = await asyncio.start_server(lambda reader, writer: writer.close(), "127.0.0.1", 0, ssl=context)
        ports = ComponentPorts(kubelet=server.sockets[0].getsockname()[1])
        node = ClusterSettings(node_name="w", node_ip="127.0.0.1", role="worker", ports=ports)
        verdicts[name] = await worker_certificates.wait_for_serving_certificate(node, layout, SystemClock(), 0.2)
        server.close()
    assert verdicts == {"own": False, "cluster": True}


async def test_a_worker_follows_its_control_plane_to_another_address_only_with_proof(tmp_path: Path) -> None:
    """No server listens at the new address, so nothing may change."""
    layout, ca = Layout.of(tmp_path), CertificateAuthority.create("kubernetes")
    pair = ca.issue("system:node:w", ["system:nodes"])
    for name in token_discovery.WORKER_KUBECONFIGS:
        write_private(layout.kubeconfigs / name, certificates.kubeconfig(SERVER, ca.certificate_pem, pair))
    worker = ClusterSettings(node_name="w", node_ip="10.0.0.2", role="worker", server=SERVER)
    with pytest.raises(CommandError, match=f"belongs to {SERVER}, and https://127.0.0.1:1 is not"):
        await token_discovery.switch_server(worker, layout, "https://127.0.0.1:1", QuickClock())
    assert {KubeConfig.load(layout.kubeconfigs / name).server for name in token_discovery.WORKER_KUBECONFIGS} == {
        SERVER
    }
    token_discovery.set_server(layout.kubeconfigs / "kubelet.conf", "https://10.0.0.9:6443")
    moved = KubeConfig.load(layout.kubeconfigs / "kubelet.conf")
    assert (moved.server, moved.client_certificate) == ("https://10.0.0.9:6443", pair.certificate)


@pytest.mark.root
@pytest.mark.skipif(os.geteuid() != 0, reason="only root joins")
async def test_suspended_worker_resumes_with_next_certificate(
    tmp_path: Path, root_ca: CertificateAuthority, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its services run, and have read the old one."""
    layout, clock = Layout.of(tmp_path), SystemClock()
    write_private(layout.kubeconfigs / "kubelet.conf", b"")
    write_file(layout.pki / "ca.crt", root_ca.certificate_pem, 0o644)
    worker = ClusterSettings(node_name="w", node_ip="10.0.0.2", role="worker", server=SERVER)
    settings.save(layout.settings, worker)
    pem = layout.kubelet / "pki" / certificate_files.CLIENT_CERT_FILE
    certificate_files.write(pem, CertificateAuthority.create("old", clock=ManualClock(0)).issue("system:node:w"))

    def restart_readers(_: Layout, files: tuple[str, ...]) -> list[str]:
        asyncio.get_running_loop().call_later(0.05, certificate_files.write, pem, root_ca.issue("system:node:w"))
        (layout.kubeconfigs / "kubelet.conf").unlink()
        asyncio.get_running_loop().call_later(0.06, (layout.kubeconfigs / "kubelet.conf").touch)
        return list(files)

    monkeypatch.setattr(join, "discover", AsyncMock())
    monkeypatch.setattr(join, "_request_certificates", AsyncMock())
    monkeypatch.setattr(launch, "restart_kubeconfig_users", restart_readers)
    join_options = join.JoinOptions(SERVER, TOKEN, invited(root_ca).ca_hash, None, None, "", True)
    assert await asyncio.to_thread(join.join_node, layout, join_options, clock, print) == worker
    assert not worker_certificates.has_expired(layout, clock)


async def test_a_worker_does_not_seem_to_join_a_new_cluster_at_the_address_of_its_old_one(
    tmp_path: Path, root_ca: CertificateAuthority, monkeypatch: pytest.MonkeyPatch
) -> None:
    layout, clock = Layout.of(tmp_path), SystemClock()
    write_private(layout.kubeconfigs / "kubelet.conf", b"")
    write_file(layout.pki / "ca.crt", CertificateAuthority.create("old").certificate_pem, 0o644)
    settings.save(layout.settings, ClusterSettings(node_name="w", node_ip="10.0.0.2", role="worker", server=SERVER))
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    join_options = join.JoinOptions(SERVER, TOKEN, invited(root_ca).ca_hash, None, None, "", True)
    published = {"clusterID": "another"}
    monkeypatch.setattr(join, "discover", AsyncMock(return_value=root_ca.certificate_pem))
    monkeypatch.setattr(join, "_request_certificates", requested := AsyncMock())
    monkeypatch.setattr(config_maps, "read", AsyncMock(return_value=published))
    with pytest.raises(CommandError, match="--ca-hash: this host belongs to another cluster"):
        await asyncio.to_thread(join.join_node, layout, join_options, clock, print)
    published["retiredCAs"] = spki_hash((layout.pki / "ca.crt").read_bytes())  # its own cluster, after a rotation
    await asyncio.to_thread(join.join_node, layout, join_options, clock, print)
    requested.assert_awaited_once()


async def test_agents_keep_separate_identities_in_a_ca_rotation(
    tmp_path: Path, root_ca: CertificateAuthority, monkeypatch: pytest.MonkeyPatch
) -> None:
    layout, new_ca, clock = Layout.of(tmp_path), CertificateAuthority.create("new"), SystemClock()
    worker = msgspec.structs.replace(CLUSTER, role="worker", server=SERVER)

    async def sign(_client: object, _clock: object, subject: CertificateSubject, _timeout: float) -> KeyPair:
        return new_ca.issue(subject.common_name, (subject.organization,))

    monkeypatch.setattr(worker_certificates, "request_certificate", sign)
    worker_certificates.write(layout, root_ca.certificate_pem, root_ca.certificate_pem, {}, b"")
    public = dict.fromkeys(("ca.crt", "kubelet-ca.crt"), new_ca.certificate_pem)
    for phase in (RotationPhase.REISSUE, RotationPhase.RETIRE):
        rotation = Rotation(id="1", kind="ca", phase=phase, public=public)
        files = await worker_certificates.rotation_files(client(settings_map()), rotation, worker, layout, clock)
        for path, content in files.items():
            write_private(path, content)
    for planned in certificates.agent_kubeconfigs(worker.node_name):
        path = layout.kubeconfigs / planned.path
        assert certificates.is_kubeconfig_up_to_date(path, planned, SERVER, new_ca.certificate_pem, clock)


@pytest.mark.slow
@pytest.mark.parametrize("has_file", [True, False])
def test_a_new_node_without_the_file_of_a_flag_does_not_become_a_member(tmp_path: Path, has_file: bool) -> None:
    layout, policy = Layout.of(tmp_path), tmp_path / "policy.yaml"
    if has_file:
        policy.write_text("{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: Metadata}]}")
    context = join.JoinContext(layout, Mock(), SystemClock(), print, existing=None)
    flags = {"apiserver.audit-policy-file": str(policy), "kubelet.max-pods": "50", "etcd.snapshot-count": "9"}
    context.node = msgspec.structs.replace(CLUSTER, server=SERVER, profile="hardened", extra_config=flags)
    certificates.ensure(context.node, layout, context.clock)
    names = [phase.name for phase in join.CONTROL_PLANE_PHASES]
    phases = join.CONTROL_PLANE_PHASES[names.index("cluster-settings") + 1 : names.index("remove-old-member")]
    with nullcontext() if has_file else pytest.raises(CommandError, match=r"policy\.yaml"):
        workflow.run(phases, context)


def test_control_plane_nodes_of_another_version_are_named() -> None:
    data = {"version.a": source_hash(), "version.b": "0123456789ab", "clusterID": "1"}
    assert node_versions.with_other_version(data) == ["b"]
