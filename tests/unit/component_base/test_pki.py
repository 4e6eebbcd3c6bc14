"""Other libraries accept our certificates, and files are either complete or missing."""

import datetime
import errno
import os
import stat
from pathlib import Path

import pytest
from cryptography import x509

from component_base.durability import write_private
from component_base.pki import (
    CertificateAuthority,
    CertificateUsage,
    common_name,
    days_until_expiry,
    generate_signing_key_pair,
    spki_hash,
    subject_name,
)
from tests.support.manual_clock import ManualClock

NOW = 1_800_000_000.0


@pytest.fixture
def root_ca() -> CertificateAuthority:
    return CertificateAuthority.create("test", clock=ManualClock(NOW))


def test_certificate_subject_and_usage(root_ca: CertificateAuthority) -> None:
    pair = root_ca.issue(
        "ann",
        ("admins", "devs"),
        ("localhost",),
        ("127.0.0.1", "::1"),
        CertificateUsage.SERVER | CertificateUsage.CLIENT,
    )
    cert = x509.load_pem_x509_certificate(pair.certificate)
    cert.verify_directly_issued_by(root_ca.certificate)
    assert cert.subject.rfc4514_string() == "CN=ann,O=devs,O=admins"
    names = cert.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert names.get_values_for_type(x509.DNSName) == ["localhost"]
    assert [str(ip) for ip in names.get_values_for_type(x509.IPAddress)] == ["127.0.0.1", "::1"]
    assert len(cert.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value) == 2
    assert not cert.extensions.get_extension_for_class(x509.BasicConstraints).value.ca


def test_validity_is_backdated_and_capped_by_ca() -> None:
    ca = CertificateAuthority.create("short", days=10, clock=ManualClock(NOW))
    cert = x509.load_pem_x509_certificate(ca.issue("ann", days=20).certificate)
    assert cert.not_valid_before_utc.timestamp() == NOW - 300
    assert cert.not_valid_after_utc == ca.certificate.not_valid_after_utc
    assert days_until_expiry(ca.issue("ann").certificate, NOW) == pytest.approx(10.0)


def test_new_ca_and_certificates_tolerate_clock_rollback() -> None:
    """Such as that of a laptop whose other system keeps local time, once NTP answers."""
    ca = CertificateAuthority.create("new", clock=ManualClock(NOW))
    for created in (ca.certificate_pem, ca.issue("ann").certificate):
        assert x509.load_pem_x509_certificate(created).not_valid_before_utc.timestamp() <= NOW - 86400


def test_ca_round_trip(root_ca: CertificateAuthority, tmp_path: Path) -> None:
    root_ca.key_pair().write(tmp_path / "ca.crt", tmp_path / "ca.key")
    again = CertificateAuthority.load(tmp_path / "ca.crt", tmp_path / "ca.key")
    x509.load_pem_x509_certificate(again.issue("ann").certificate).verify_directly_issued_by(root_ca.certificate)
    assert spki_hash(again.certificate_pem) == spki_hash(root_ca.certificate_pem)
    assert spki_hash(again.certificate_pem).startswith("sha256:")


def test_keys_are_for_their_owner_only(root_ca: CertificateAuthority, tmp_path: Path) -> None:
    root_ca.key_pair().write(tmp_path / "a" / "ca.crt", tmp_path / "a" / "ca.key")
    assert stat.S_IMODE((tmp_path / "a" / "ca.key").stat().st_mode) == 0o600
    assert stat.S_IMODE((tmp_path / "a" / "ca.crt").stat().st_mode) == 0o644
    assert sorted(p.name for p in (tmp_path / "a").iterdir()) == ["ca.crt", "ca.key"]


def test_a_looser_file_is_tightened(tmp_path: Path) -> None:
    path = tmp_path / "secret"
    path.write_text("old")
    path.chmod(0o644)
    write_private(path, b"new")
    assert stat.S_IMODE(path.stat().st_mode) == 0o600


def test_unchanged_file_is_not_rewritten_on_full_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Kubelets write their serving certificate at each start, and free the disk when they run."""
    assert write_private(tmp_path / "key", b"secret")

    def full(_: int) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(os, "fsync", full)
    assert not write_private(tmp_path / "key", b"secret")
    with pytest.raises(OSError, match="No space left"):
        write_private(tmp_path / "key", b"another")
    assert (tmp_path / "key").read_bytes() == b"secret"


def test_invalid_certificate_is_reported(tmp_path: Path) -> None:
    (tmp_path / "ca.crt").write_text("nonsense")
    (tmp_path / "ca.key").write_text("nonsense")
    with pytest.raises(ValueError, match=r"ca\.crt is not a PEM certificate"):
        CertificateAuthority.load(tmp_path / "ca.crt", tmp_path / "ca.key")


def test_a_foreign_key_is_signed(root_ca: CertificateAuthority) -> None:
    _, public = generate_signing_key_pair()
    assert public.startswith(b"-----BEGIN PUBLIC KEY-----")
    from cryptography.hazmat.primitives.serialization import load_pem_public_key

    key = load_pem_public_key(public)
    pem = root_ca.sign(key, subject_name("ann"), days=1)  # type: ignore[arg-type]
    cert = x509.load_pem_x509_certificate(pem)
    life = cert.not_valid_after_utc - datetime.datetime.fromtimestamp(NOW, datetime.UTC)
    assert life == datetime.timedelta(days=1)


def test_of_several_common_names_the_last_counts() -> None:
    names = [x509.NameAttribute(x509.NameOID.COMMON_NAME, name) for name in ("shown", "certified")]
    assert common_name(x509.Name(names)) == "certified"
    assert common_name(x509.Name([])) == ""
