"""What a host shows and whom it trusts after its files were replaced."""

from __future__ import annotations

from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.x509.oid import ExtendedKeyUsageOID

from component_base import pki
from component_base.http2.channel import Http2Channel
from component_base.http2.server import GrpcServer
from component_base.rpc import ClientTls, RpcError, ServerTls
from tests.unit.component_base.http2.test_calls import ClientAndServer, Handler, hosted


def ca_in(directory: Path) -> pki.CertificateAuthority:
    """Writes its certificate and a pair for a client."""
    ca = pki.CertificateAuthority.create(directory.name)
    directory.mkdir()
    (directory / "ca.crt").write_bytes(ca.certificate_pem)
    ca.issue("ann").write(directory / "ann.crt", directory / "ann.key")
    return ca


async def call(port: int, tls: ClientTls) -> None:
    channel = Http2Channel(f"127.0.0.1:{port}", tls)
    try:
        await ClientAndServer(channel, Handler()).put(b"k")
    finally:
        await channel.close()


async def test_a_certificate_is_replaced_also_by_one_with_another_kind_of_key(tmp_path: Path) -> None:
    old, new = ca_in(tmp_path / "old"), ca_in(tmp_path / "new")
    files = tmp_path / "server.crt", tmp_path / "server.key"
    old.issue("server", usages=pki.CertificateUsage.SERVER, ips=["127.0.0.1"]).write(*files)
    host = hosted(GrpcServer, Handler())
    port = host.add_listener("127.0.0.1:0", ServerTls(*files))
    await host.start()
    try:
        key = rsa.generate_private_key(65537, 2048)
        names, purposes = pki.subject_alt_names((), ["127.0.0.1"]), [ExtendedKeyUsageOID.SERVER_AUTH]
        certificate = new.sign(key.public_key(), pki.subject_name("server"), names, purposes)
        pki.KeyPair(certificate, pki.private_pem(key)).write(*files)
        await call(port, ClientTls(tmp_path / "new/ca.crt"))
    finally:
        await host.stop(0)


async def test_new_client_ca_is_added_to_old(tmp_path: Path) -> None:
    old, new = ca_in(tmp_path / "old"), ca_in(tmp_path / "new")
    files, trusted = (tmp_path / "server.crt", tmp_path / "server.key"), tmp_path / "clients.crt"
    old.issue("server", usages=pki.CertificateUsage.SERVER, ips=["127.0.0.1"]).write(*files)
    trusted.write_bytes(old.certificate_pem)
    host = hosted(GrpcServer, Handler())
    port = host.add_listener("127.0.0.1:0", ServerTls(*files, trusted, require_client_certificate=True))
    await host.start()
    server = tmp_path / "old/ca.crt"
    of_old, of_new = (
        ClientTls(server, tmp_path / subdir / "ann.crt", tmp_path / subdir / "ann.key") for subdir in ("old", "new")
    )
    try:
        with pytest.raises(RpcError):
            await call(port, of_new)
        trusted.write_bytes(b"# renewed\n" + new.certificate_pem)
        await call(port, of_new)
        await call(port, of_old)
        with pytest.raises(RpcError):
            await call(port, ClientTls(server))
    finally:
        await host.stop(0)
