"""A backend gets the host and path that access control has used, in origin form, or no request."""

import asyncio
import re
import shutil
from contextlib import closing, suppress
from itertools import product
from random import Random
from urllib.parse import unquote

import pytest
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.events import ConnectionTerminated, ResponseReceived, StreamReset

from tests.support.waiting import SECONDS
from tests.unit.kube_proxy.ingress.test_nginx_locations import PRIVATE, Sites
from tests.unit.kube_proxy.ingress_harness import ProxyHarness
from tests.unit.kube_proxy.tenants import Tenants, listener, nginx

pytestmark = pytest.mark.skipif(shutil.which("haproxy") is None, reason="haproxy is missing; `make setup` installs it")
VERSIONS = "1.0", "1.1", "2"


async def send(
    harness: ProxyHarness, version: str, target: str, *hosts: str, method: str = "GET", protocol: str = ""
) -> int:
    """Sends a request without validating it. Returns the status; 400 for a reset."""
    reader, writer = await asyncio.open_connection("127.0.0.1", harness.http)
    with closing(writer), suppress(ConnectionError):
        if version != "2":
            lines = f"{method} {target} HTTP/{version}", *(f"Host: {host}" for host in hosts), "", ""
            writer.write("\r\n".join(lines).encode())
            return int((await asyncio.wait_for(reader.readline(), SECONDS))[9:12])
        headers = [(":scheme", "http"), (":path", target)]
        if url := re.fullmatch("([^/]+)://([^/]*)(.*)", target):
            headers = [(":scheme", url[1]), (":authority", url[2]), (":path", url[3] or "/")]
        headers += [(":protocol", protocol)] if protocol else []
        client = H2Connection(H2Configuration(validate_outbound_headers=False, normalize_outbound_headers=False))
        client.initiate_connection()
        client.send_headers(
            1, [(":method", method), *headers, *(("host", host) for host in hosts)], end_stream=not protocol
        )
        writer.write(client.data_to_send())
        while data := await asyncio.wait_for(reader.read(65536), SECONDS):
            for event in client.receive_data(data):
                if isinstance(event, ResponseReceived):
                    return int(event.headers[0][1])
                if isinstance(event, StreamReset | ConnectionTerminated):
                    return 400
    return 400


@pytest.mark.slow
@pytest.mark.parametrize("ingress_class", ["nginx", "skiff"])
async def test_generated_targets(tenants: Tenants, harness: ProxyHarness, ingress_class: str) -> None:
    sites = Sites(tenants)
    for url, annotations in {"/": None, "open/": None, "h/": None, "h/x": PRIVATE, "p/": PRIVATE, "p/y": None}.items():
        sites.add(url, annotations, "Prefix", ingress_class=ingress_class)
    sites.add("h/y/", PRIVATE, "Exact", ingress_class=ingress_class)
    assert await tenants.who("h/", "h/x", "h/y/%2e") == ["a", "403", "403"]
    random = Random(0)
    pieces = ["/", "/x", "/y"] * 4 + ["/.", "/..", "%2e", "%2f", "%78", "%5c", *"x.%?#@:;\\* "]
    served = set()
    for _ in range(1500):
        version = random.choice(VERSIONS)
        host, other = random.choices(("h", "p", "open", "H.", "p:80"), k=2)
        start = random.choice(("", "", "/", host, *(f"{scheme}://{host}" for scheme in ("http", "HTTPS", "other"))))
        target = start + "".join(random.choices(pieces, k=random.randint(1, 4)))
        hosts = random.choice(([host], [host], [host], [], [other], [host, other]))
        case = version, target, hosts
        status = await send(harness, version, target, *hosts)
        assert status in (200, 400, 403), case
        if status != 200:
            continue
        seen = harness.servers["a"].seen.pop()
        raw_path = seen["path"].partition("?")[0]
        assert re.fullmatch(r"/[^#\\]*", raw_path), case
        assert not re.search(r"[/\\]\.\.[/\\;]", f"{unquote(raw_path)}/"), case
        first = next((segment for segment in unquote(raw_path).split("/") if segment not in ("", ".")), "")
        name = seen["headers"].get("host", "").lower().partition(":")[0].rstrip(".")
        assert {"h": first != "x", "p": first == "y"}.get(name, True), case
        served.add((version, name))
    assert served >= set(product(VERSIONS, ("h", "p", "open")))


@pytest.mark.slow
async def test_forms_of_targets(tenants: Tenants, harness: ProxyHarness) -> None:
    tenants.ingress("a/any", "/")
    assert await tenants.who("h/") == ["a"]
    seen = harness.servers["a"].seen
    paths = "/", "/a%2Fb//c;d=1/%5C/@e:f", "/a..b/.../.c/[d]|{e}", r"/?to=http://u@o/../a\b", "/" + "a" * 20_000
    for version in VERSIONS:
        for host, path in product(("h", "a_b.test.:8080", "[::1]:8080"), paths):
            for target in (path, f"http://{host}{path}"):
                assert await send(harness, version, target, host) == 200, (version, target[:80])
                assert (seen[-1]["headers"]["host"], seen[-1]["path"]) == (host, path)
        assert (await send(harness, version, "http://h", "h"), seen[-1]["path"]) == (200, "/")
        seen.clear()
        assert await send(harness, version, "*", "h", method="OPTIONS") == 200
        if await send(harness, version, "/", "h", "other") != 400:  # HAProxy's parser may keep only the first
            headers = seen.pop()["headers"]
            assert (version, headers["host"], headers["x-forwarded-host"]) == ("2", "h", "h")
        for method, target in (("GET", "*"), ("CONNECT", "h:80"), ("CONNECT", "/")):
            assert await send(harness, version, target, "h:80", method=method) == 400
        assert not seen


async def test_no_upgrade_carries_unchecked_requests(tenants: Tenants, harness: ProxyHarness) -> None:
    tenants.ingress("a/open", "h/")
    tenants.ingress("a/private", "h/x", PRIVATE)
    await tenants.sync()
    passing = "SPDY/3.1", "tcp", "own-http-protocol"
    for protocol in (*passing, "h2c", "h2", "HTTP/2.0", "tcp, TLS/1.2"):
        response = await harness.get("h", connection="upgrade", upgrade=protocol)
        assert response.json()["headers"].get("upgrade") == (protocol if protocol in passing else None)
        assert await harness.who("h", "/x") == "403", "the backend has declined, so this connection is no tunnel"
    # Browsers open WebSockets over HTTP/2 with an extended CONNECT (RFC 8441).
    assert await send(harness, "2", "http://h/x", method="CONNECT", protocol="websocket") == 403
    await send(harness, "2", "http://h/socket", method="CONNECT", protocol="websocket")
    seen = harness.servers["a"].seen[-1]
    assert (seen["path"], seen["headers"]["upgrade"]) == ("/socket", "websocket")


async def test_a_rewrite_stays_below_its_target(tenants: Tenants, harness: ProxyHarness) -> None:
    Sites(tenants).add("h/files(.*)", nginx(rewrite_target="/public/$1"))
    tenants.gateway("a/gateway", listener())
    rewrite = {"type": "URLRewrite", "urlRewrite": {"path": {"type": "ReplaceFullPath", "replaceFullPath": "x"}}}
    tenants.route("a/route", "a/gateway", "g/", filters=[rewrite])
    assert await tenants.who("h/files../x", "h/files%2e.", "h/files..x", "g/") == ["400", "400", "a", "a"]
    assert [request["path"] for request in harness.servers["a"].seen] == ["/public/..x", "/x"]


@pytest.mark.slow
async def test_a_long_path_is_normalized_and_rewritten_or_rejected(tenants: Tenants, harness: ProxyHarness) -> None:
    sites = Sites(tenants)
    sites.add("h/", None, "Prefix")
    sites.add("h/x", PRIVATE, "Prefix")
    sites.add("g/files/((a|b)+)", nginx(rewrite_target="/public/$1"))
    assert await tenants.who("h/", "h/x") == ["a", "403"]
    harness.servers["a"].seen.clear()
    for count in range(1, 4000, 150):
        for filler in ("/", "/."):
            assert await send(harness, "1.1", filler * count + "/x", "h") in (400, 403)
        await send(harness, "1.1", "/files/" + "a" * count, "g")
    assert {request["path"].rstrip("a") for request in harness.servers["a"].seen} == {"/public/"}
