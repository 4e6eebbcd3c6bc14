"""`skiffctl migrate ingress`: what becomes of Ingresses, and which responses differ."""

from __future__ import annotations

import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import pytest

from skiff.ctl.__main__ import run
from skiff.ctl.commands import migrate as command
from skiff.ctl.ingress_to_gateway import migrate

FRONT = {"name": "front", "namespace": "default"}
SERVICE = {
    "kind": "Service",
    "metadata": {"namespace": "default", "name": "web"},
    "spec": {"ports": [{"port": 81, "name": "http"}]},
}


def path(value: str = "/", service: str = "web", port: Any = 80, kind: str = "Prefix") -> dict[str, Any]:
    number = {"name": port} if isinstance(port, str) else {"number": port}
    return {"path": value, "pathType": kind, "backend": {"service": {"name": service, "port": number}}}


def ingress(*paths: dict[str, Any], host: str = "a.example", name: str = "shop", namespace: str = "default",
            nginx: dict[str, str] | None = None, created: str = "", **spec: Any) -> dict[str, Any]:  # fmt: skip
    annotations = {f"nginx.ingress.kubernetes.io/{key}": value for key, value in (nginx or {}).items()}
    meta = {"name": name, "namespace": namespace, "annotations": annotations, "creationTimestamp": created}
    rules = [{"host": host, "http": {"paths": [*paths]}}] if paths else []
    return {"kind": "Ingress", "metadata": meta, "spec": {"rules": rules, **spec}}


def made(*objects: dict[str, Any]) -> tuple[dict[str, Any], dict[str, dict[str, Any]], list[str]]:
    """The Gateway's listeners and the specs of the others, by name; then comments."""
    (front, *others), comments = migrate(objects, FRONT, "skiff")
    listeners = {listener["name"]: listener for listener in front["spec"]["listeners"]}
    return listeners, {obj["metadata"]["name"]: obj["spec"] for obj in others}, comments


def redirect(**where: Any) -> dict[str, Any]:
    return {"filters": [{"type": "RequestRedirect", "requestRedirect": where}]}


def rewrite(kind: str, path: str) -> dict[str, Any]:
    change = {"type": kind, kind[0].lower() + kind[1:]: path}
    return {"filters": [{"type": "URLRewrite", "urlRewrite": {"path": change}}]}


WEB = {"name": "web", "port": 80}


@pytest.mark.parametrize(
    "guard", ["auth-type", "auth-url", "auth-tls-secret", "whitelist-source-range", "server-snippet"]
)
def test_protected_routes_stay_protected(guard: str) -> None:
    _, routes, comments = made(ingress(path(), nginx={guard: "deny all;"}))
    assert routes["shop.a.example"]["rules"] == [{"matches": [{"path": {"type": "PathPrefix", "value": "/"}}]}]
    assert "default/shop: requests get status 500: add backendRefs once you have a replacement for " in comments[0]


def test_cors_does_not_expose_credentialed_responses() -> None:
    """Gateways name the requesting origin, where ingress-nginx says `*`, with which browsers send none."""
    for origins, trusts in (("", False), ("https://b.example", True)):
        cors_annotations = {"enable-cors": "true", "cors-allow-origin": origins}
        _, routes, _ = made(ingress(path(), nginx=cors_annotations))
        assert routes["shop.a.example"]["rules"][0]["filters"][0]["cors"]["allowCredentials"] is trusts


@pytest.mark.parametrize(
    ("annotations", "given", "matched", "expected"),
    [
        ({}, path("/a/", kind="ImplementationSpecific"), ("PathPrefix", "/a"), {"backendRefs": [WEB]}),
        ({}, path("/a/", kind="Exact"), ("Exact", "/a/"), {"backendRefs": [WEB]}),
        ({"whitelist-source-range": "0.0.0.0/0,::/0"}, path(), ("PathPrefix", "/"), {"backendRefs": [WEB]}),
        ({}, path(port="http"), ("PathPrefix", "/"), {"backendRefs": [{"name": "web", "port": 81}]}),
        ({"rewrite-target": "/new"}, path("/a"), ("PathPrefix", "/a"), rewrite("ReplaceFullPath", "/new")),
        ({"rewrite-target": "/v/$2"}, path("/a(/|$)(.*)"), ("PathPrefix", "/a"), rewrite("ReplacePrefixMatch", "/v/")),
        ({"rewrite-target": "/$1"}, path("/a/(.*)"), ("PathPrefix", "/a"), rewrite("ReplacePrefixMatch", "/")),
        ({"use-regex": "true"}, path("/v[12]"), ("RegularExpression", "(?i)/v[12].*"), {}),
        (
            {"permanent-redirect": "https://b.example:8443/x", "permanent-redirect-code": "308"},
            path(),
            ("PathPrefix", "/"),
            redirect(statusCode=308, scheme="https", hostname="b.example", port=8443,
                     path={"type": "ReplaceFullPath", "replaceFullPath": "/x"}),
        ),
        (
            {"temporal-redirect": "http://b.example$request_uri"},
            path(),
            ("PathPrefix", "/"),
            redirect(statusCode=302, scheme="http", hostname="b.example"),
        ),
        (
            {"upstream-vhost": "b.example", "proxy-read-timeout": "90"},
            path(),
            ("PathPrefix", "/"),
            {"filters": [{"type": "URLRewrite", "urlRewrite": {"hostname": "b.example"}}],
             "timeouts": {"request": "90s"}},
        ),
    ],
)  # fmt: skip
def test_a_path(annotations: dict[str, str], given: dict[str, Any], matched: tuple[str, str], expected: Any) -> None:
    _, routes, _ = made(SERVICE, ingress(given, nginx=annotations))
    (rule,) = routes["shop.a.example"]["rules"]
    assert rule["matches"] == [{"path": {"type": matched[0], "value": matched[1]}}]
    assert {key: rule[key] for key in expected} == expected


def test_unconvertible_features_are_reported() -> None:
    annotations = {
        "proxy-body-size": "8m",
        "permanent-redirect": "/x",
        "backend-protocol": "GRPC",
        "enable-cors": "false",
    }
    _, _, comments = made(ingress(path(port="http"), host="*.a.example", nginx=annotations, tls=[{"hosts": ["b"]}]))
    for text in (
        "proxy-body-size",
        "permanent-redirect",
        "kubernetes.io/h2c",
        "number of port http",
        "one label",
        "no Secret",
    ):
        assert [text in comment for comment in comments].count(True) == 1, text


def test_a_canary_shares_the_rule_of_the_other_ingress() -> None:
    wishes = {"canary": "true", "canary-weight": "10", "canary-by-header": "X-New", "canary-by-header-value": "yes"}
    old, new = ingress(path()), ingress(path(service="next"), name="next", nginx=wishes)
    _, routes, comments = made(new, old)
    by_header, others = routes["shop.a.example"]["rules"]
    assert by_header["matches"][0]["headers"] == [{"name": "x-new", "value": "yes"}]
    assert by_header["backendRefs"] == [{"name": "next", "port": 80}]
    assert [ref["weight"] for ref in others["backendRefs"]] == [90, 10]
    assert (list(routes), comments) == (["shop.a.example"], [])
    assert "needs another Ingress" in made(new)[2][0]


def test_hosts_share_listeners_and_older_ingresses_win() -> None:
    tls = [{"hosts": ["a.example"], "secretName": "a-tls"}]
    old = ingress(path("/a"), created="2026", namespace="shop", tls=tls, nginx={"ssl-redirect": "true"})
    new = ingress(path("/a"), path("/b"), name="new", created="2027", tls=tls, defaultBackend=path()["backend"])
    listeners, specs, comments = made(new, old)
    assert list(listeners) == ["http", "https.a.example"]
    assert listeners["https.a.example"]["tls"]["certificateRefs"] == [{"name": "a-tls", "namespace": "shop"}]
    assert specs["a-tls"]["from"][0]["namespace"] == "default"
    assert comments == ["default/new: a.example/a belongs to shop/shop, which is older"]
    sections = {name: [ref["sectionName"] for ref in spec.get("parentRefs", ())] for name, spec in specs.items()}
    both = ["http", "https.a.example"]
    assert sections == {
        "a-tls": [],
        "shop.a.example": both[1:],
        "shop.a.example-to-https": both[:1],
        "new.a.example": both,
        "new": both[:1],
    }
    assert [rule["matches"][0]["path"]["value"] for rule in specs["new.a.example"]["rules"]] == ["/b", "/"]


def test_more_paths_than_a_route_can_have() -> None:
    _, routes, _ = made(ingress(*(path(f"/{number}") for number in range(20))))
    assert [len(route["rules"]) for route in routes.values()] == [16, 4]


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ("{apiVersion: extensions/v1beta1, kind: Ingress, metadata: {name: a}}", "networking.k8s.io/v1"),
        ("{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: a}, spec: 3}", "cannot unmarshal number"),
        ("{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: a}}", "spec"),
        ("{apiVersion: v1, kind: Pod, metadata: {name: a}}", "there is no Ingress"),
    ],
)
def test_files_that_are_wrong(text: str, complaint: str, tmp_path: Any, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "a.yaml").write_text(text)
    assert run(["migrate", "ingress", "-f", str(tmp_path)]) == 1
    assert complaint in capsys.readouterr().err


def test_https_is_compared_where_there_is_a_certificate() -> None:
    one = ingress(path("/a"))
    one["spec"]["rules"].append({"host": "b.example", "http": {"paths": [path("/b")]}})
    one["spec"]["tls"] = [{"hosts": ["b.example"], "secretName": "pair"}]
    assert {host for way, host, _ in command.probe_requests(one) if way == "https"} == {"b.example"}


async def test_responses_are_compared(capsys: pytest.CaptureFixture[str]) -> None:
    class Old(BaseHTTPRequestHandler):
        strange = ""

        def do_GET(self) -> None:
            self.send_response(404 if self.path == self.strange else 200)
            self.end_headers()
            self.wfile.write(f"{self.headers['Host']}{self.path}".encode())

        def log_message(self, *_: Any) -> None: ...

    class New(Old):
        strange = "/a-beside"

    with ThreadingHTTPServer(("127.0.0.1", 0), Old) as old, ThreadingHTTPServer(("127.0.0.1", 0), New) as new:
        for server in (old, new):
            threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            addresses = [f"127.0.0.1:{server.server_port}" for server in (old, new)]
            one = ingress(path("/a")) | {"status": {"loadBalancer": {"ingress": [{"ip": addresses[0]}]}}}
            assert (
                await command.compare_gateway_to_ingresses([one], {"status": {"addresses": [{"value": addresses[1]}]}})
                == 1
            )
        finally:
            old.shutdown()
            new.shutdown()
    assert capsys.readouterr().out == "http://a.example/a-beside: status '200', then '404'\n1 responses differ\n"
