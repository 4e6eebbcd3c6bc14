"""A small key management plugin (KMS v2) on a unix socket, for tests.

As a program: `python -m tests.support.kms_plugin SOCKET` serves until it is killed.
"""

from __future__ import annotations

import asyncio
import hashlib
import os
import sys
from pathlib import Path

from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from component_base.http2.server import GrpcServer
from component_base.rpc import CallContext, Code, RpcError, RpcService
from skiff_pb.kms import service_pb2 as kms

_SERVICE = kms.DESCRIPTOR.services_by_name["KeyManagementService"]
_NONCE = 12


class Plugin:
    """Encrypts with a key derived from `key_id`; a test rotates the key by changing the id. `calls` has the names of
    the calls.
    """

    def __init__(self, key_id: str = "first") -> None:
        self.key_id = key_id
        self.health = "ok"
        self.fails = False
        self.calls: list[str] = []

    def _note(self, name: str) -> None:
        self.calls.append(name)
        if self.fails:
            raise RpcError(Code.UNAVAILABLE, "as the test wants it")

    async def status(self, request: kms.StatusRequest, context: CallContext) -> kms.StatusResponse:
        self._note("status")
        return kms.StatusResponse(version="v2", healthz=self.health, key_id=self.key_id)

    async def encrypt(self, request: kms.EncryptRequest, context: CallContext) -> kms.EncryptResponse:
        self._note("encrypt")
        nonce = os.urandom(_NONCE)
        sealed = nonce + _cipher(self.key_id).encrypt(nonce, request.plaintext, None)
        return kms.EncryptResponse(ciphertext=sealed, key_id=self.key_id, annotations={"version.example.com": b"1"})

    async def decrypt(self, request: kms.DecryptRequest, context: CallContext) -> kms.DecryptResponse:
        self._note("decrypt")
        assert request.annotations == {"version.example.com": b"1"}
        nonce, sealed = request.ciphertext[:_NONCE], request.ciphertext[_NONCE:]
        return kms.DecryptResponse(plaintext=_cipher(request.key_id).decrypt(nonce, sealed, None))


def _cipher(key_id: str) -> AESGCM:
    return AESGCM(hashlib.sha256(key_id.encode()).digest())


async def serve(plugin: Plugin, socket: Path) -> GrpcServer:
    """Returns when the plugin serves; call `stop` to close it."""
    host = GrpcServer([RpcService(_SERVICE, plugin)])
    host.add_listener(f"unix://{socket}")
    await host.start()
    return host


async def _main(socket: Path) -> None:
    await serve(Plugin(), socket)
    await asyncio.Event().wait()


if __name__ == "__main__":
    asyncio.run(_main(Path(sys.argv[1])))
