"""A joining node sends its preset token only to a server that has the server token's endorsement and the CA's key."""

import asyncio
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing, suppress
from pathlib import Path

import pytest

from component_base.pki import CertificateAuthority, CertificateUsage, spki_hash
from skiff.errors import CommandError
from skiff.lifecycle.join import JoinOptions, await_server
from skiff.node.config import settings
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.pki import preset_tokens
from skiff.pki.preset_tokens import ServerToken
from tests.support.quick_clock import QuickClock

TOKEN = ServerToken.generate()
CA = CertificateAuthority.create("cluster")
OTHER_CA = CertificateAuthority.create("other")
ENDORSEMENT = TOKEN.endorse(CA.certificate_pem)


@asynccontextmanager
async def serve(
    directory: Path, ca: CertificateAuthority, uris: list[str], *codes: int
) -> AsyncIterator[tuple[str, list[bytes]]]:
    """Yields the URL of a server that responds with `codes` and then with 200, and the requests that it receives."""
    files = directory / "tls.crt", directory / "tls.key"
    ca.issue("server", ips=["127.0.0.1"], usages=CertificateUsage.SERVER, uris=uris).write(*files)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*files)
    requests: list[bytes] = []
    remaining = iter(codes)

    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(OSError):
            if request := await reader.read(4096):
                requests.append(request)
                writer.write(b"HTTP/1.1 %d X\r\nContent-Length: 2\r\n\r\n{}" % next(remaining, 200))

    with closing(await asyncio.start_server(respond, "127.0.0.1", 0, ssl=context)) as server:
        yield f"https://127.0.0.1:{server.sockets[0].getsockname()[1]}", requests


async def join(directory: Path, url: str, token: str = TOKEN.worker.text, ca_hash: str = "") -> JoinOptions:
    options = JoinOptions(url, token, ca_hash, None, None, "", True)
    return await await_server(Layout.of(directory), options, 5, QuickClock(), print)


def test_tokens_are_parsed_and_typos_rejected() -> None:
    for token in (TOKEN, TOKEN.worker):
        assert preset_tokens.parse(token.text) == token
        for damaged in (token.text[:-1], token.text + "a", token.text.lower(), token.text[:13] + "a" * 48):
            with pytest.raises(CommandError, match="checksum"):
                preset_tokens.parse(damaged)
    assert TOKEN.bootstrap_token != TOKEN.worker.bootstrap_token


async def test_join_waits_for_the_endorsed_server(tmp_path: Path) -> None:
    async with serve(tmp_path, CA, [ENDORSEMENT], 503, 401) as (url, requests):
        target = (await join(tmp_path, url)).target
    assert (target.ca, target.token) == (CA.certificate_pem, TOKEN.worker.bootstrap_token)
    assert len(requests) == 3


@pytest.mark.parametrize(
    "uris",
    [[], [ServerToken.generate().endorse(OTHER_CA.certificate_pem)], [ENDORSEMENT]],
    ids=["no endorsement", "another token", "copied endorsement"],
)
async def test_another_server_receives_nothing(tmp_path: Path, uris: list[str]) -> None:
    async with serve(tmp_path, OTHER_CA, uris) as (url, requests):
        with pytest.raises(CommandError, match="gave up after --wait-for-server=5s"):
            await join(tmp_path, url)
    assert requests == []


async def test_an_expired_token_ends_the_wait(tmp_path: Path) -> None:
    async with serve(tmp_path, CA, [ENDORSEMENT], *[401] * 9) as (url, _):
        with pytest.raises(CommandError, match="has expired or was deleted"):
            await join(tmp_path, url)


async def test_an_ordinary_token_is_not_sent_while_waiting(tmp_path: Path) -> None:
    async with serve(tmp_path, CA, [], 500) as (url, requests):
        await join(tmp_path, url, "abcdef.0123456789abcdef", spki_hash(CA.certificate_pem))
    assert len(requests) == 2
    assert b"abcdef" not in b"".join(requests)


async def test_a_joined_node_does_not_wait(tmp_path: Path) -> None:
    layout = Layout.of(tmp_path)
    settings.save(layout.settings, ClusterSettings(node_name="two", role="worker"))
    CA.key_pair().write(layout.pki / "ca.crt", tmp_path / "unused.key")
    assert (await join(tmp_path, "https://127.0.0.1:1")).target.ca == CA.certificate_pem
