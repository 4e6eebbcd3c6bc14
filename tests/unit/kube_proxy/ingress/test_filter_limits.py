"""A filter is applied completely or the request is rejected, and no filter changes where a message ends."""

import shutil

import pytest

from tests.unit.kube_proxy.ingress.test_request_targets import send
from tests.unit.kube_proxy.ingress_harness import ProxyHarness
from tests.unit.kube_proxy.tenants import Tenants, listener, nginx

pytestmark = pytest.mark.skipif(shutil.which("haproxy") is None, reason="haproxy is missing; `make setup` installs it")


def set_header(kind: str, name: str, value: str) -> dict[str, object]:
    changes = {"set": [{"name": name, "value": value}]}
    return {"type": f"{kind}HeaderModifier", f"{kind.lower()}HeaderModifier": changes}


async def test_no_filter_changes_the_length_of_a_message(tenants: Tenants, harness: ProxyHarness) -> None:
    tenants.gateway("a/gateway", listener())
    for kind in ("Request", "Response"):
        tenants.route(f"a/{kind.lower()}", "a/gateway", f"g/{kind}", filters=[set_header(kind, "Content-Length", "1")])
    tenants.ingress("a/auth", "h/", nginx(auth_url="http://a.a.svc/", auth_response_headers="Content-Length"))
    await tenants.sync()
    body = "x" * 2000
    for host, path in (("h", "/"), ("g", "/Request"), ("g", "/Response")):
        response = await harness.get(host, path, "PUT", body)
        assert response.status_code == 200
        assert response.json()["body"] == body


async def test_an_internal_connection_carries_one_request(tenants: Tenants, harness: ProxyHarness) -> None:
    tenants.gateway("a/gateway", listener())
    tenants.route("a/route", "a/gateway", "g/", retry={"attempts": 1}, timeouts={"request": "1m"})
    assert await tenants.who("g/", "g/", "g/") == ["a"] * 3
    names, *rows = (line.split(",") for line in (await harness.process.command("show stat")).splitlines())
    assert [row[names.index("conn_tot")] for row in rows if row[0] == "inside"] == ["3"]


@pytest.mark.slow
async def test_a_subrequest_has_a_limited_number_of_headers(tenants: Tenants, harness: ProxyHarness) -> None:
    tenants.ingress("a/auth", "h/", nginx(auth_url="http://a.a.svc/"))
    await tenants.sync()
    for count, status in ((50, 200), (300, 431)):
        for names in (["same"] * count, [f"name-{number}" for number in range(count)]):
            headers = [("host", "h"), *((name, "x") for name in names)]
            response = await harness.client.get(f"http://127.0.0.1:{harness.http}/", headers=headers)
            assert response.status_code == status


async def test_a_request_without_room_for_its_new_path_is_rejected(tenants: Tenants, harness: ProxyHarness) -> None:
    tenants.ingress("a/files", "h/(.*)", nginx(rewrite_target="/public/$1"))
    await tenants.sync()
    assert [await send(harness, "1.1", "/" + "|" * count, "h") for count in (1, 12_000)] == [200, 400]
    assert [request["path"] for request in harness.servers["a"].seen] == ["/public/%7C"]


async def test_a_request_without_room_for_a_header_is_rejected(tenants: Tenants, harness: ProxyHarness) -> None:
    tenants.gateway("a/gateway", listener())
    tenants.route("a/route", "a/gateway", "g/", filters=[set_header("Request", "X-Scope", "x" * 4000)])
    await tenants.sync()
    assert [(await harness.get("g", cookie="x" * size)).status_code for size in (1, 30_000)] == [200, 431]


@pytest.mark.parametrize("name", ["X-Forwarded-Asked", "X-Forwarded-Inside"])
async def test_no_filter_sets_an_internal_header(tenants: Tenants, harness: ProxyHarness, name: str) -> None:
    tenants.gateway("a/gateway", listener())
    tenants.route("a/route", "a/gateway", "g/", filters=[set_header("Request", name, "1")])
    await tenants.sync()
    assert name.lower() not in (await harness.get("g")).json()["headers"]
