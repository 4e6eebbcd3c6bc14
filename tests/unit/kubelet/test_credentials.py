"""Certificates are requested, stored and renewed; flags decide where."""

import base64
import json
from contextlib import nullcontext
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest
from cryptography import x509

from apimachinery.errors import StatusError
from component_base.pki import CertificateAuthority, CertificateUsage
from component_base.rng import seeded
from kubeclient import certificate_files
from kubeclient.certificate_request import (
    CertificateRequestError,
    build_csr,
    client_subject,
    request_certificate,
    serving_subject,
)
from kubeclient.kubeconfig import KubeConfig, build_kubeconfig
from kubelet.credentials.bootstrap import ServingCertificate, rotate_client_certificate
from kubelet.settings import KubeletSettings, flags, from_flags, parse_taints
from tests.support.manual_clock import ManualClock
from tests.support.quick_clock import QuickClock

NOW = 1_800_000_000.0


class Signer:
    """An apiserver that signs only at the second request."""

    def __init__(self, clock: ManualClock, deny: bool = False) -> None:
        self.authority = CertificateAuthority.create("ca", clock=clock)
        self.clock = clock
        self.deny = deny
        self.asked: dict[str, Any] = {}
        self.looks = 0

    async def create(self, path: str, body: dict[str, Any]) -> dict[str, Any]:
        self.asked = body
        return {**body, "metadata": {"name": "csr-1"}}

    async def get(self, path: str) -> dict[str, Any]:
        self.looks += 1
        if self.deny:
            return {"status": {"conditions": [{"type": "Denied", "message": "no"}]}}
        if self.looks < 2:
            self.clock.advance(1)
            return {"status": {}}
        request = x509.load_pem_x509_csr(base64.b64decode(self.asked["spec"]["request"]))
        certificate = self.authority.sign(request.public_key(), request.subject)  # type: ignore[arg-type]
        return {"status": {"certificate": base64.b64encode(certificate).decode()}}


async def test_client_certificate_is_requested_and_awaited() -> None:
    clock = QuickClock(NOW)
    signer = Signer(clock)
    pair = await request_certificate(signer, clock, client_subject("n"))
    assert signer.asked["spec"]["signerName"] == "kubernetes.io/kube-apiserver-client-kubelet"
    assert signer.asked["spec"]["usages"] == ["digital signature", "client auth"]
    assert (
        x509.load_pem_x509_certificate(pair.certificate).subject.rfc4514_string() == "CN=system:node:n,O=system:nodes"
    )


async def test_denied_csr_is_reported() -> None:
    clock = QuickClock(NOW)
    with pytest.raises(CertificateRequestError, match="Denied: no"):
        await request_certificate(Signer(clock, deny=True), clock, client_subject("n"))


def test_a_serving_request_names_the_node() -> None:
    from cryptography.hazmat.primitives.asymmetric import ec

    request = x509.load_pem_x509_csr(
        build_csr(serving_subject("n", ["192.0.2.1"]), ec.generate_private_key(ec.SECP256R1()))
    )
    names = request.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert names.get_values_for_type(x509.DNSName) == ["n"]
    assert [str(ip) for ip in names.get_values_for_type(x509.IPAddress)] == ["192.0.2.1"]


def test_stored_certificate_is_used_until_expiry(tmp_path: Path) -> None:
    clock = ManualClock(NOW)
    pair = CertificateAuthority.create("ca", clock=clock).issue(
        "n", ips=["192.0.2.1"], usages=CertificateUsage.SERVER, days=10
    )
    certificate_files.write(tmp_path / "x.pem", pair)
    saved = certificate_files.read(tmp_path / "x.pem", NOW)
    assert saved is not None
    assert certificate_files.covers_ips(saved, ["192.0.2.1"])
    assert not certificate_files.covers_ips(saved, ["192.0.2.2"])
    assert NOW + 6.9 * 86400 < certificate_files.renewal_time(saved, seeded(1)) < NOW + 9.1 * 86400
    assert certificate_files.read(tmp_path / "x.pem", NOW + 11 * 86400) is None
    assert (tmp_path / "x.pem").stat().st_mode & 0o777 == 0o600


def test_the_written_kubeconfig_is_readable(tmp_path: Path) -> None:
    clock = ManualClock(NOW)
    ca = CertificateAuthority.create("ca", clock=clock)
    certificate_files.write(tmp_path / certificate_files.CLIENT_CERT_FILE, ca.issue("system:node:n"))
    bootstrap = KubeConfig("https://192.0.2.1:6443", ca.certificate_pem, token="t")
    certificate_files.write_kubeconfig(
        tmp_path / "kubelet.conf", bootstrap, tmp_path / certificate_files.CLIENT_CERT_FILE, tmp_path
    )
    config = KubeConfig.load(tmp_path / "kubelet.conf")
    assert (config.server, config.token, config.ca) == ("https://192.0.2.1:6443", None, ca.certificate_pem)
    assert config.client_key is not None


def test_without_flags_the_api_gets_a_self_signed_certificate(tmp_path: Path) -> None:
    serving = ServingCertificate(KubeletSettings("n", cert_dir=tmp_path), ManualClock(NOW))
    serving.prepare(["192.0.2.1"])
    first = serving.certificate.read_bytes()
    serving.prepare(["192.0.2.1"])
    assert serving.certificate.read_bytes() == first
    assert serving.key.stat().st_mode & 0o777 == 0o600


def test_the_serving_certificate_stays_in_use_at_a_new_address(tmp_path: Path) -> None:
    """A new one is not approved while a stopped node is still recorded at that address."""
    clock = ManualClock(NOW)
    pair = CertificateAuthority.create("ca", clock=clock).issue("n", (), ["n"], ["192.0.2.1"], CertificateUsage.SERVER)
    certificate_files.write(tmp_path / certificate_files.SERVER_CERT_FILE, pair)
    serving = ServingCertificate(KubeletSettings("n", cert_dir=tmp_path, rotate_server_certificates=True), clock)
    serving.prepare(["192.0.2.2"])
    assert serving.certificate.read_bytes() == pair.certificate


def test_flags_become_settings() -> None:
    values = flags().parse_or_raise(
        [
            "--kubeconfig=/k",
            "--hostname-override=Node-1",
            "--root-dir=/r",
            "--node-labels=a=b",
            "--cluster-dns=10.96.0.10",
        ]
    )
    settings = from_flags(values, "host")
    assert (settings.hostname, settings.cert_dir, settings.cluster_dns) == ("node-1", Path("/r/pki"), ("10.96.0.10",))
    with pytest.raises(ValueError, match="--kubeconfig is required"):
        from_flags(flags().parse_or_raise([]), "host")
    with pytest.raises(ValueError, match="must be set together"):
        from_flags(flags().parse_or_raise(["--kubeconfig=/k", "--tls-cert-file=/c"]), "host")


def test_taints() -> None:
    assert parse_taints(["a=b:NoSchedule", "c:NoExecute"]) == (
        {"key": "a", "effect": "NoSchedule", "value": "b"},
        {"key": "c", "effect": "NoExecute"},
    )
    with pytest.raises(ValueError, match="key=value:effect"):
        parse_taints(["a=b"])


class SleepyClock(QuickClock):
    """That of a laptop, which sleeps for two days after each hour in use."""

    async def sleep(self, seconds: float) -> None:
        await super().sleep(seconds)
        self.set(self.now() + 2 * 86400 * seconds / 3600)


class CorrectedClock(QuickClock):
    """Two years ahead until the host has queried a time server."""

    def __init__(self, now: float) -> None:
        super().__init__(now + 2 * 365 * 86400)

    async def sleep(self, seconds: float) -> None:
        await super().sleep(seconds)
        if self.now() > NOW + 365 * 86400:
            self.set(NOW)


@pytest.mark.parametrize("Clock", [QuickClock, SleepyClock, CorrectedClock])
async def test_client_certificate_is_renewed_before_expiry(tmp_path: Path, Clock: type[QuickClock]) -> None:
    clock = Clock(NOW)
    signer = Signer(ManualClock(NOW))
    first = signer.authority.issue("system:node:n", ["system:nodes"], days=10)
    certificate_files.write(tmp_path / certificate_files.CLIENT_CERT_FILE, first)
    bootstrap = KubeConfig("https://192.0.2.1:6443", signer.authority.certificate_pem)
    certificate_files.write_kubeconfig(
        tmp_path / "kubelet.conf", bootstrap, tmp_path / certificate_files.CLIENT_CERT_FILE, tmp_path
    )
    settings = KubeletSettings("n", kubeconfig=tmp_path / "kubelet.conf", cert_dir=tmp_path)
    used: list[KubeConfig] = []

    class Enough(Exception):
        pass

    async def renewed(config: KubeConfig) -> None:
        used.append(config)
        raise Enough

    with pytest.raises(Enough):
        await rotate_client_certificate(settings, signer, clock, seeded(1), renewed)
    assert NOW + 7 * 86400 <= clock.now() <= NOW + 9.1 * 86400
    saved = certificate_files.read(tmp_path / certificate_files.CLIENT_CERT_FILE, clock.now())
    assert saved is not None
    assert used[0].client_certificate is not None
    assert saved.certificate.strip() in used[0].client_certificate
    assert saved.certificate.strip() != first.certificate.strip()


@pytest.mark.parametrize("days", [0, 11])
async def test_expired_certificate_falls_back_to_bootstrap_token(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, days: int
) -> None:
    """It was cut off from the apiserver until then, or its host has slept."""
    clock, pem = QuickClock(NOW + days * 86400), tmp_path / certificate_files.CLIENT_CERT_FILE
    signer = Signer(ManualClock(NOW))
    certificate_files.write(pem, signer.authority.issue("system:node:n", ["system:nodes"], days=10))
    own, token = tmp_path / "kubelet.conf", tmp_path / "bootstrap.conf"
    certificate_files.write_kubeconfig(own, KubeConfig("https://192.0.2.1:6443", None), pem, tmp_path)
    monkeypatch.setattr("kubelet.credentials.bootstrap.RestClient", lambda *_: nullcontext(signer))

    async def sleep(seconds: float) -> None:
        assert clock.now() < NOW + 20 * 86400, "it has got no new certificate"
        clock.advance(3600)
        if not days or clock.now() > NOW + 12 * 86400:  # otherwise the file is missing at first
            token.write_text(
                json.dumps(build_kubeconfig({"server": "https://192.0.2.1:6443"}, {"token": "t"}, "default"))
            )

    monkeypatch.setattr(clock, "sleep", sleep)
    refusing = AsyncMock(**{"create.side_effect": StatusError(401, "Unauthorized", "Unauthorized")})
    settings = KubeletSettings("n", kubeconfig=own, bootstrap_kubeconfig=token, cert_dir=tmp_path)
    with pytest.raises(EOFError):
        await rotate_client_certificate(settings, refusing, clock, seeded(1), AsyncMock(side_effect=EOFError))
    assert clock.now() >= NOW + 10 * 86400, "the token is not used before"
    assert certificate_files.read(pem, clock.now()) is not None


async def test_a_renewed_serving_certificate_that_could_not_be_written_is_not_taken_for_done(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The server would show the old one beyond its end."""
    clock = QuickClock(NOW)
    pair = CertificateAuthority.create("ca", clock=clock).issue(
        "n", ips=["192.0.2.1"], usages=CertificateUsage.SERVER, days=10
    )
    serving = ServingCertificate(KubeletSettings("n", cert_dir=tmp_path, rotate_server_certificates=True), clock)
    monkeypatch.setattr("kubelet.credentials.bootstrap.request_certificate", AsyncMock(return_value=pair))
    monkeypatch.setattr(clock, "sleep", AsyncMock(side_effect=EOFError))
    serving.key.mkdir()  # as on a full disk, the file cannot be written
    with pytest.raises(IsADirectoryError):
        await serving.rotate(Signer(clock), seeded(1), lambda: ["192.0.2.1"])
    serving.key.rmdir()
    with pytest.raises(EOFError):  # it is begun again, and waits for the next renewal
        await serving.rotate(Signer(clock), seeded(1), lambda: ["192.0.2.1"])
    assert serving.certificate.read_bytes() == pair.certificate
