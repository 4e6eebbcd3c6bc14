"""Sends the same requests through HAProxy with the rules of `native_filters.py`, and with Lua alone.

SEEDS=n compares more generated hosts.
"""

import os
import random
import shutil
from collections.abc import Sequence
from typing import Any

import httpx
import pytest
from msgspec.structs import replace

from contracts import ingress_settings
from contracts.routes import (
    HeaderChanges,
    PathRewrite,
    Redirect,
    RouteAccessPolicy,
    RouteFilters,
    RouteRule,
    VirtualHost,
)
from kube_proxy.ingress import routing_tables
from kube_proxy.ingress.native_filters import native_rules
from tests.support.waiting import SECONDS
from tests.unit.kube_proxy.ingress_harness import ProxyHarness, to
from tests.unit.kube_proxy.tenants import Tenants, nginx

pytestmark = pytest.mark.skipif(shutil.which("haproxy") is None, reason="haproxy is missing; `make setup` installs it")
SEEDS = range(int(os.environ.get("SEEDS", "1")))

HEADERS = [
    HeaderChanges(set=(("X-User", "a  b, 'c' \"d\" %[src] $HOME #e \\"),)),
    HeaderChanges(set=(("x_user", "1"), ("X-Old", "2")), add=(("x-user", "3"), ("if", "unless"))),
    HeaderChanges(set=(("x-real-ip", "10.1.0.1"), ("x-forwarded-proto", "https"))),
    HeaderChanges(add=(("vary", "x"), ("x-gone", "1")), remove=("X-Gone", "x-old", "x-user")),
]
REWRITES = [*(PathRewrite("prefix", value) for value in ("", "/", "/new", "/new/v1/")), PathRewrite("full", "/only")]
REDIRECTS = [
    Redirect(308, "https", only_plain=True),
    Redirect(301, location="https://other.org/a?b=%20"),
    Redirect(host="other.org"),
    Redirect(303, port=443),
    Redirect(307, "http", port=8080),
    *(Redirect(path=rewrite) for rewrite in REWRITES[1:]),
]
POLICIES = [
    RouteAccessPolicy(allowed=("10.0.0.0/8", "fd00::/64")),
    RouteAccessPolicy(allowed=("0.0.0.0/0",), denied=("10.1.0.0/16",)),
    RouteAccessPolicy(allowed=("::/0",)),
    RouteAccessPolicy(denied=("fd00::/64", "127.0.0.1/32")),
    RouteAccessPolicy(allowed=tuple(f"10.{number}.0.0/16" for number in reversed(range(100)))),
]
CLIENTS = "", "10.1.0.1", "10.200.0.1", "192.0.2.1", "fd00::1", "2001:db8::1"
PATHS = "/", "/a", "/a/", "/ab", "/a/b", "/a/b/c.d", "/a?", "/a/x?q=%2F&r", "/A", "/%61/b", "/a//b", "/a/.b", "/b"
#: Method, whether it uses TLS and HTTP/2, path, headers.
Request = tuple[str, bool, str, dict[str, str]]


def random_site(rng: random.Random, host: str) -> VirtualHost:
    def maybe(choices: Sequence[Any]) -> Any:
        return rng.choice(choices) if rng.random() < 0.4 else None

    rules = []
    for path, kind in rng.sample([("/", "prefix"), ("/a", "prefix"), ("/a/b/", "prefix"), ("/a", "exact")], 3):
        filters = RouteFilters(maybe(HEADERS), maybe(HEADERS), None, maybe(POLICIES), maybe(["app.lan:81"]) or "")
        if kind == "prefix":
            filters = replace(filters, redirect=maybe(REDIRECTS), path=maybe(REWRITES))
        rule = to(rng.choice("ab"), path, kind, filters=filters)
        rules.append(replace(rule, shares=()) if filters.redirect and filters.redirect.path else rule)
    return VirtualHost(host, tuple(sorted(rules, key=lambda rule: rule.rank)))


def random_request(rng: random.Random, hosts: Sequence[str]) -> Request:
    host = rng.choice(hosts)
    headers = {
        "host": rng.choice([host] * 8 + [host.upper(), f"{host}:80"]),
        "x-forwarded-for": rng.choice(CLIENTS),
        "x-forwarded-proto": rng.choice(["", "", "https"]),
        "x-real-ip": "10.1.0.1",
        rng.choice(["X-User", "x_user", "x-users"]): "client",
    }
    headers = {name: value for name, value in headers.items() if value}
    return rng.choice(["GET", "GET", "POST"]), rng.random() < 0.3, rng.choice(PATHS), headers


def trust_loopback(harness: ProxyHarness) -> None:
    metadata = {"name": ingress_settings.CONFIG_MAP, "namespace": "kube-system"}
    data = {ingress_settings.TRUSTED_PROXIES_KEY: "127.0.0.1/32"}
    harness.apply(harness.settings, {"metadata": metadata, "data": data})


async def observe(harness: ProxyHarness, requests: Sequence[Request]) -> list[tuple[int, object, object]]:
    """Returns the status and headers of each response, and the request as the application got it."""
    await harness.get("ready")
    results: list[tuple[int, object, object]] = []
    async with httpx.AsyncClient(trust_env=False, verify=False, http2=True, timeout=SECONDS) as client:
        for method, has_tls, path, headers in requests:
            origin = f"https://127.0.0.1:{harness.https}" if has_tls else f"http://127.0.0.1:{harness.http}"
            response = await client.request(method, origin + path, headers=headers)
            kept = sorted(item for item in response.headers.multi_items() if item[0] not in ("date", "connection"))
            results.append((response.status_code, kept, response.json() if response.is_success else response.text))
    return results


def path_map(harness: ProxyHarness) -> str:
    return (harness.process.directory / routing_tables.PATH_MAP_FILE).read_text()


@pytest.mark.slow
@pytest.mark.parametrize("seed", SEEDS)
async def test_filters_equal_those_of_lua(harness: ProxyHarness, monkeypatch: pytest.MonkeyPatch, seed: int) -> None:
    rng = random.Random(seed)
    hosts = [f"h{number}.org" for number in range(40)]
    sites = [*(random_site(rng, host) for host in hosts), VirtualHost("", (to("rest"),))]
    requests = [random_request(rng, hosts) for _ in range(400)]
    for name in ("a", "b", "rest"):
        harness.serve(name, name)
    trust_loopback(harness)
    results = []
    for is_native in (True, False):
        harness.publish(*sites, outside_port=(8000, 80)[seed % 2])
        await harness.proxy.sync()
        assert {f":{host}/" in path_map(harness) for host in hosts} == {is_native}
        results.append(await observe(harness, requests))
        harness.publish(event="DELETED")  # stops HAProxy, so that no old worker responds
        await harness.proxy.sync()
        monkeypatch.setattr(routing_tables, "native_rules", lambda rule: None)
    for request, native, lua in zip(requests, *results, strict=True):
        assert native == lua, (request, [site for site in sites if site.host == request[3]["host"]])
    assert {status for status, _, _ in results[0]} >= {200, 302, 403}


@pytest.mark.slow
@pytest.mark.parametrize("seed", SEEDS)
async def test_tenants_are_routed_as_by_lua(tenants: Tenants, monkeypatch: pytest.MonkeyPatch, seed: int) -> None:
    rng = random.Random(seed)
    hosts = [f"h{number}.org" for number in range(8)]
    options = [
        nginx(allowlist_source_range="10.0.0.0/8"),
        nginx(denylist_source_range="10.1.0.0/16"),
        nginx(force_ssl_redirect="true"),
        nginx(upstream_vhost="app.lan"),
        nginx(server_alias=rng.choice(hosts)),
        {"skiff.dev/share-hosts": "*"},
        {},
        {},
    ]
    tenants.ingress("a/first", "alone.org/a", options[0], ingressClassName="nginx")
    for number in range(14):
        url = rng.choice([*hosts, *hosts, "", "*.org"]) + rng.choice(["/", "/a", "/a/", "/a/b"])
        annotations = rng.choice(options) | rng.choice(options)
        ingress_class = rng.choice(["skiff", "nginx"])
        tenants.ingress(f"{rng.choice('aab')}/i{number}", url, annotations, ingressClassName=ingress_class)
    requests = [random_request(rng, [*hosts, "alone.org"]) for _ in range(200)]
    trust_loopback(tenants.harness)
    await tenants.sync()
    assert "~filters~nginx" in path_map(tenants.harness)
    results = await observe(tenants.harness, requests)
    monkeypatch.setattr(routing_tables, "native_rules", lambda rule: None)
    await tenants.sync()
    assert not path_map(tenants.harness)
    for request, native, lua in zip(requests, results, await observe(tenants.harness, requests), strict=True):
        assert native == lua, request


@pytest.mark.parametrize(
    "rule",
    [
        to("a", filters=RouteFilters(request=HeaderChanges(remove=("a'b",)))),
        to("a", filters=RouteFilters(request=HeaderChanges(set=(("X_Forwarded_Inside", "a"),)))),
        to("a", filters=RouteFilters(response=HeaderChanges(add=(("a", "two\nlines"),)))),
        to("a", filters=RouteFilters(request=HeaderChanges(set=(("a", "b" * 500),)))),
        to("a", filters=RouteFilters(path=PathRewrite("prefix", "/a/.."))),
        to("a", filters=RouteFilters(admission=RouteAccessPolicy(("10.0.0.0/8",), rate=1))),
        RouteRule(filters=RouteFilters(redirect=REDIRECTS[0])),
    ],
)
def test_other_filters_are_left_to_lua(rule: RouteRule) -> None:
    assert native_rules(rule) is None
