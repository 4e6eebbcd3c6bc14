"""A docker registry on loopback for pull tests, and a function to push images to it."""

from __future__ import annotations

import asyncio
import subprocess
import tempfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

import httpx

from component_base.pki import CertificateAuthority, CertificateUsage
from cri_shim.images.image_build import MANIFEST_TYPE, BuiltImage
from tests.integration.ports import free_port

# bcrypt of "secret"
HTPASSWD = "tester:$2b$04$8q0SBysNkr7J4pHKQAM/Ie8CQ99MJK/sFjNgA8fXGJYF.C8HNGWdS\n"


@dataclass(frozen=True, slots=True)
class Registry:
    address: str
    directory: Path
    auth: tuple[str, str] | None
    scheme: str = "http"

    def client(self) -> httpx.AsyncClient:
        return httpx.AsyncClient(
            base_url=f"{self.scheme}://{self.address}", auth=self.auth, verify=False, timeout=120, trust_env=False
        )

    async def push(self, image: BuiltImage, repository: str, tag: str) -> None:
        async with self.client() as client:
            for digest, data in image.blobs.items():
                await push_blob(client, repository, digest, data)
            await push_manifest(client, repository, tag, image.manifest, MANIFEST_TYPE)


async def push_blob(client: httpx.AsyncClient, repository: str, digest: str, data: bytes) -> None:
    upload = await client.post(f"/v2/{repository}/blobs/uploads/")
    assert upload.status_code == 202, upload.text
    location = upload.headers["location"]
    done = await client.put(f"{location}{'&' if '?' in location else '?'}digest={digest}", content=data)
    assert done.status_code == 201, done.text


async def push_manifest(client: httpx.AsyncClient, repository: str, tag: str, body: bytes, media_type: str) -> str:
    path = f"/v2/{repository}/manifests/{tag}"
    done = await client.put(path, content=body, headers={"Content-Type": media_type})
    assert done.status_code == 201, done.text
    return str(done.headers["docker-content-digest"])


def _serve(directory: Path) -> subprocess.Popen[bytes]:
    with (directory / "log").open("wb") as log:
        return subprocess.Popen(["docker-registry", "serve", str(directory / "config.yml")], stdout=log, stderr=log)


@asynccontextmanager
async def started_registry(*, password: bool = False, port: int = 0, tls: bool = False) -> AsyncIterator[Registry]:
    with tempfile.TemporaryDirectory(prefix="skreg") as name:
        directory = Path(name)
        address = f"127.0.0.1:{port or free_port()}"
        text = (
            f"version: 0.1\nstorage:\n  filesystem:\n    rootdirectory: "
            f"{directory / 'data'}\nhttp:\n  addr: {address}\n"
        )
        if tls:
            pair = CertificateAuthority.create("test").issue(
                "registry", ips=["127.0.0.1"], usages=CertificateUsage.SERVER
            )
            pair.write(directory / "tls.crt", directory / "tls.key")
            text += f"  tls:\n    certificate: {directory}/tls.crt\n    key: {directory}/tls.key\n"
        if password:
            (directory / "htpasswd").write_text(HTPASSWD)
            text += f"auth:\n  htpasswd:\n    realm: test\n    path: {directory / 'htpasswd'}\n"
        (directory / "config.yml").write_text(text)
        process = _serve(directory)
        try:
            await _wait_until_serving(address)
            yield Registry(address, directory, ("tester", "secret") if password else None, "https" if tls else "http")
        finally:
            process.terminate()
            await asyncio.to_thread(process.wait, 40)


async def _wait_until_serving(address: str) -> None:
    async with httpx.AsyncClient(trust_env=False) as client:
        for _ in range(600):
            try:
                await client.get(f"http://{address}/v2/")
                return
            except httpx.TransportError:
                await asyncio.sleep(0.05)
    raise AssertionError("the registry does not answer")
