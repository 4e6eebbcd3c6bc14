"""TLS contexts are shared only between configurations with the same credentials and trust."""

from dataclasses import replace
from pathlib import Path

from component_base.pki import CertificateAuthority
from kubeclient.kubeconfig import KubeConfig


def test_a_context_is_reused_until_the_tls_settings_change() -> None:
    ca, other_ca = CertificateAuthority.create("first"), CertificateAuthority.create("second")
    pair, renewed = ca.issue("user"), ca.issue("user")
    config = KubeConfig("https://127.0.0.1:6443", ca.certificate_pem, pair.certificate, pair.key)

    assert replace(config, others=Path("apiservers")).shared_ssl_context() is config.shared_ssl_context()
    assert config.shared_ssl_context("h2") is not config.shared_ssl_context()
    assert config.ssl_context() is not config.shared_ssl_context()
    for changed in (
        replace(config, ca=other_ca.certificate_pem),
        replace(config, client_certificate=renewed.certificate, client_key=renewed.key),
        replace(config, client_certificate=None, client_key=None),
        replace(config, insecure=True),
    ):
        assert changed.shared_ssl_context() is not config.shared_ssl_context()
