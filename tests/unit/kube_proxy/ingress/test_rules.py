"""What rules for requests from outside can specify, through a real HAProxy."""

from __future__ import annotations

import asyncio
import shutil
from typing import Any

import httpx
import pytest

from contracts.routes import (
    INVALID_BACKEND,
    Cors,
    ErrorPages,
    HeaderChanges,
    PathRewrite,
    ProxyListener,
    Redirect,
    RequestMirror,
    RetryPolicy,
    RouteBackend,
    RouteFilters,
    RouteRule,
    RoutesDocument,
    ValueMatch,
    VirtualHost,
    WeightedBackend,
    encode_routes_secret,
)
from tests.support.waiting import SECONDS
from tests.unit.kube_proxy.ingress_harness import ProxyHarness, to

pytestmark = pytest.mark.skipif(shutil.which("haproxy") is None, reason="haproxy is missing; `make setup` installs it")


async def serve(harness: ProxyHarness, *rules: RouteRule, host: str = "") -> None:
    for rule in rules:
        for share in rule.shares:
            if share.backend.service and share.backend.service not in harness.servers:
                harness.serve(share.backend.service, share.backend.service)
    harness.publish(VirtualHost(host, rules))
    await harness.proxy.sync()


@pytest.mark.slow
async def test_the_first_rule_whose_conditions_are_met_serves_a_request(harness: ProxyHarness) -> None:
    header, query = ValueMatch("version", "two"), ValueMatch("animal", "a whale")
    await serve(
        harness,
        to("method", method="POST"),
        to("both", headers=(header, ValueMatch("color", "blue"))),
        to("header", headers=(header,)),
        to("query", query=(query,)),
        to("expression", "/(a+)+/[0-9]{3}", "regex"),
        to("colors", headers=(ValueMatch("color", "(red|green) light", is_regex=True),)),
        to("wrong", "/(", "regex"),
        to("path", "/path"),
    )
    requested: dict[tuple[str, str, tuple[str, ...]], str] = {
        ("GET", "/", ("version", "two")): "header",
        ("GET", "/", ("version", "two", "color", "blue")): "both",
        ("POST", "/path", ("version", "two")): "method",
        ("GET", "/path", ("version", "three")): "path",
        ("GET", "/path?x=1&animal=a+whale", ()): "query",
        ("GET", "/path?animal=dolphin", ()): "path",
        ("GET", "/aa/123", ()): "expression",
        ("GET", "/aa/1234", ()): "404",
        ("GET", "/" + "a" * 40, ()): "400",  # undecided within the limit of steps
        ("GET", "/", ("color", "red light")): "colors",
        ("GET", "/(", ()): "404",
    }
    results = {}
    for method, path, headers in requested:
        sent = dict(zip(headers[::2], headers[1::2], strict=True))
        response = await harness.get("foo.com", path, method, **sent)
        results[method, path, headers] = str(response.json()["name"] if response.is_success else response.status_code)
    assert results == requested


@pytest.mark.slow
async def test_an_open_connection_is_served_after_the_time_for_its_requests_has_changed(harness: ProxyHarness) -> None:
    async with httpx.AsyncClient(trust_env=False) as client:
        for seconds in (5, 6):
            retry = RetryPolicy(attempts=1)
            await serve(harness, to("web", retry=retry, request_timeout=seconds))
            await harness.get("foo.com")
            assert (await client.get(f"http://127.0.0.1:{harness.http}/")).status_code == 200


@pytest.mark.slow
async def test_weighted_backends(harness: ProxyHarness) -> None:
    shares = [WeightedBackend(RouteBackend("x", name), weight) for name, weight in (("a", 70), ("b", 30), ("c", 0))]
    await serve(
        harness,
        RouteRule("/none"),
        RouteRule(shares=(*shares, WeightedBackend(INVALID_BACKEND, 100)), request_timeout=9),
    )
    assert await harness.who("foo.com", "/none") == "500"
    responses = await asyncio.gather(*(harness.who("foo.com") for _ in range(100)))
    counts = {name: responses.count(name) for name in set(responses)}
    assert set(counts) == {"a", "b", "500"}
    assert 12 < counts["a"] < 60
    assert 2 < counts["b"] < 35


async def test_headers_hosts_and_paths_are_changed(harness: ProxyHarness) -> None:
    changes = HeaderChanges((("x-set", "new"),), (("x-add", "two"),), ("x-gone",))
    inner = RouteFilters(request=HeaderChanges(set=(("x-inner", "yes"),)))
    whole = RouteFilters(
        request=changes, response=HeaderChanges(add=(("x-new", "n"),), remove=("x-old",)), host="in.side"
    )
    share = WeightedBackend(RouteBackend("x", "web"), filters=inner)
    prefix, full = (RouteFilters(path=PathRewrite(kind, value)) for kind, value in (("prefix", "/"), ("full", "/all")))
    groups = RouteFilters(path=PathRewrite("regex", r"/\2/\1"))
    await serve(
        harness,
        RouteRule("/headers", filters=whole, shares=(share,)),
        to("web", "/prefix/one", filters=prefix),
        to("web", "/full", filters=full),
        to("web", "/swap/([^/]*)/(.*)", "regex", filters=groups),
    )
    request_headers = {"x-set": "old", "x_set": "old", "x-add": "one", "x-gone": "gone", "x_gone": "gone"}
    response = await harness.get("foo.com", "/headers", **request_headers)
    seen = response.json()["headers"]
    assert {key: seen.get(key) for key in (*request_headers, "x-inner", "host")} == {
        "x-set": "new",
        "x_set": None,
        "x-add": "two",
        "x-gone": None,
        "x_gone": None,
        "x-inner": "yes",
        "host": "in.side",
    }
    assert (response.headers.get("x-new"), response.headers.get("x-old")) == ("n", None)
    paths = {
        "/prefix/one/two%20x?q=1": "/two%20x?q=1",
        "/prefix/one": "/",
        "/prefix/%6fne/two%20x": "/two%20x",
        "/full/a?q=1": "/all?q=1",
        "/swap/a/b/c": "/b/c/a",
    }
    assert {path: (await harness.get("foo.com", path)).json()["path"] for path in paths} == paths


async def test_a_younger_document_takes_no_path_from_an_older_one(harness: ProxyHarness) -> None:
    for name, day in (("new", 2), ("old", 1)):
        harness.serve(name, name)
        data = encode_routes_secret(
            RoutesDocument((ProxyListener(harness.http, sites=(VirtualHost("", (to(name),)),)),))
        )
        meta = {"name": name, "namespace": "n", "creationTimestamp": f"2026-01-0{day}T00:00:00Z"}
        harness.apply(harness.secrets, {"metadata": meta, "data": data})
    await harness.proxy.sync()
    assert await harness.who("foo.com") == "old"


async def test_a_line_break_in_a_value_begins_no_other_header(harness: ProxyHarness) -> None:
    value = "a\r\nx-other: b"
    header, path = HeaderChanges(set=(("x-set", value),)), PathRewrite("full", f"/ HTTP/1.1\r\nx-set: {value}")
    await serve(
        harness,
        to("web", "/header", filters=RouteFilters(request=header, response=header)),
        to("web", "/path", filters=RouteFilters(path=path)),
    )
    for path_requested in ("/header", "/path"):
        response = await harness.get("foo.com", path_requested)
        assert "x-other" not in {**response.headers, **response.json()["headers"]}


async def test_redirect_filters(harness: ProxyHarness) -> None:
    expected = {
        "/scheme": (Redirect(scheme="https"), "https://foo.com/scheme"),
        "/host": (Redirect(301, host="bar.com"), "http://bar.com:8080/host"),
        "/port": (Redirect(port=80), "http://foo.com/port"),
        "/other": (Redirect(308, "https", port=8443), "https://foo.com:8443/other"),
        "/prefix": (Redirect(303, path=PathRewrite("prefix", "/new")), "http://foo.com:8080/new"),
        "/full": (Redirect(307, path=PathRewrite("full", "/new")), "http://foo.com:8080/new"),
    }
    rules = tuple(RouteRule(path, filters=RouteFilters(redirect=one)) for path, (one, _) in expected.items())
    harness.listen(ProxyListener(harness.http, sites=(VirtualHost("", rules),), outside_port=8080))
    await harness.proxy.sync()
    for path, (one, place) in expected.items():
        response = await harness.get("foo.com", f"{path}?q=1")
        assert (response.status_code, response.headers["location"]) == (one.code, f"{place}?q=1")


async def test_cors_filter(harness: ProxyHarness) -> None:
    strict = Cors(("https://www.foo.com", "https://*.bar.com"), ("GET", "PUT"), ("x-a", "x-b"), ("x-c",), True, 60)
    rules = [
        to("web", path, filters=RouteFilters(cors=one)) for path, one in (("/s", strict), ("/o", Cors(("*",), ("*",))))
    ]
    await serve(harness, *rules)
    requested = {"access-control-request-method": "PUT", "access-control-request-headers": "x-a"}
    response = await harness.get("foo.com", "/s", "OPTIONS", origin="https://a.b.bar.com", **requested)
    allowed = {key[15:]: value for key, value in response.headers.items() if key.startswith("access-control-")}
    assert response.status_code == 204
    assert allowed == {
        "allow-origin": "https://a.b.bar.com",
        "allow-methods": "GET, PUT",
        "allow-headers": "x-a, x-b",
        "expose-headers": "x-c",
        "allow-credentials": "true",
        "max-age": "60",
    }
    rejected = await harness.get("foo.com", "/s", "OPTIONS", origin="https://foobar.com", **requested)
    assert "access-control-allow-origin" not in rejected.headers
    for asker in ({}, {"origin": "https://foobar.com"}, {"origin": "https://www.foo.com"}):
        simple = await harness.get("foo.com", "/s", **asker)
        assert simple.headers["vary"] == "Accept, Origin", "caches keep an answer for each"
    assert simple.json()["name"] == "web"
    assert simple.headers["access-control-allow-origin"] == "https://www.foo.com"
    open_to_all = await harness.get("foo.com", "/o", "OPTIONS", origin="https://x.com:1", **requested)
    assert open_to_all.headers["access-control-allow-methods"] == "PUT"
    assert "access-control-allow-credentials" not in open_to_all.headers


@pytest.mark.slow
async def test_request_mirroring_does_not_block(harness: ProxyHarness) -> None:
    copies = tuple(RequestMirror(RouteBackend("x", name), share) for name, share in (("one", 100_000), ("two", 50_000)))
    for name in ("one", "two"):
        harness.serve(name, name)
    changes = HeaderChanges(set=(("x-set", "new"),))
    await serve(harness, to("web", filters=RouteFilters(request=changes, mirrors=copies)))
    assert await harness.stream("foo.com", "POST", 50_000) == 200, "too large for a copy"
    responses = await asyncio.gather(*(harness.get("foo.com", "/m?n=1", "POST", content="text") for _ in range(40)))
    assert {response.json()["name"] for response in responses} == {"web"}
    seen = harness.servers["one"].seen
    async with asyncio.timeout(SECONDS):
        while len(seen) < 40:  # noqa: ASYNC110 - they come later
            await asyncio.sleep(0.01)
    assert {(request["method"], request["body"], request["headers"]["x-set"]) for request in seen} == {
        ("POST", "text", "new")
    }
    assert seen[0]["path"] == "/m?n=1"
    assert "x-forwarded-inside" not in seen[0]["headers"]
    assert 5 < len(harness.servers["two"].seen) < 35


@pytest.mark.slow
async def test_timeouts_and_retries(harness: ProxyHarness) -> None:
    error, again = RetryPolicy((500,), 9), RetryPolicy((), 2)
    short: dict[str, Any] = {"backend_timeout": 0.3}
    cases: tuple[tuple[dict[str, Any], str, int], ...] = (
        ({"request_timeout": 0.3}, "fails=1&delay=1&status=200", 504),
        (short, "fails=1&delay=1&status=200", 504),
        ({}, "fails=1&delay=0.6&status=200", 200),
        ({}, "fails=1&status=500", 500),
        ({}, "fails=2&status=0", 200),
        ({"retry": error}, "fails=2&status=500", 200),
        ({"retry": RetryPolicy((500,), 2)}, "fails=4&status=500", 500),
        ({"retry": error}, "fails=1&status=503", 503),
        ({"retry": again}, "fails=4&status=0", 503),
        ({"retry": again, **short}, "fails=2&delay=0.5&status=500", 200),
        ({"retry": again, **short}, "fails=3&delay=0.5&status=500", 504),
        ({"retry": error, "backend_timeout": 0.4, "request_timeout": 0.7}, "fails=9&delay=0.2&status=500", 504),
        ({"retry": error, "backend_timeout": 0.4, "request_timeout": 9}, "fails=2&delay=0.2&status=500", 200),
    )
    await serve(harness, *(to("web", f"/{number}", **fields) for number, (fields, _, _) in enumerate(cases)))
    requested = [harness.get("foo.com", f"/{number}?id={number}&{query}") for number, (_, query, _) in enumerate(cases)]
    assert [response.status_code for response in await asyncio.gather(*requested)] == [status for _, _, status in cases]


async def test_a_request_that_may_have_changed_something_is_not_sent_again(harness: ProxyHarness) -> None:
    """Neither by the proxy nor by the client, which tries again if an open connection ends without a response."""
    pages = RouteFilters(errors=ErrorPages((404,), RouteBackend("x", "web")))
    await serve(harness, to("web", "/pages", filters=pages), to("web"))
    for path in ("/", "/pages"):
        assert await harness.who("foo.com", path) == "web"
        assert (await harness.get("foo.com", f"{path}?id={path}&fails=1&status=0", "POST")).status_code == 503
    assert [seen["method"] for seen in harness.servers["web"].seen] == ["GET", "POST"] * 2


@pytest.mark.slow
async def test_two_applications_of_a_host_have_cookies_of_their_own(harness: ProxyHarness) -> None:
    harness.serve("a", "a1", "a2", "a3")
    harness.serve("b", "b1", "b2", "b3")
    harness.publish(VirtualHost("foo.com", tuple(to(name, f"/{name}", cookie="stay") for name in "ab")))
    await harness.proxy.sync()
    assert len({await harness.who("foo.com", f"/{name}/x") for _ in range(6) for name in "ab"}) == 2


async def test_only_the_most_specific_listener_gets_a_request(harness: ProxyHarness) -> None:
    hosts = {"": "any", "*.example.com": "wide", "*.foo.example.com": "narrow", "abc.foo.example.com": "one"}
    listeners = []
    for host, name in hosts.items():
        harness.serve(name, name)
        listeners.append(ProxyListener(harness.http, host=host, sites=(VirtualHost("", (to(name, f"/{name}"),)),)))
    harness.listen(*listeners)
    await harness.proxy.sync()
    for host, name in (("bar.com", "any"), ("x.example.com", "wide"), ("x.foo.example.com", "narrow")):
        found = [path for path in hosts.values() if await harness.who(host, f"/{path}") == path]
        assert found == [name], host
    assert await harness.who("abc.foo.example.com", "/one") == "one"
    assert await harness.who("a.b.example.com", "/wide") == "wide", "a wildcard covers any number of labels"
