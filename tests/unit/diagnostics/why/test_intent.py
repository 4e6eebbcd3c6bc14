"""Rules that infer what a manifest's author meant, each with similar cases that it must leave alone."""

import pytest

from diagnostics.why.evidence import Evidence, HttpResult
from tests.unit.diagnostics.why.test_cross_checks import CLAIM, RUNNING, SERVICE, Obj, app, make
from tests.unit.diagnostics.why.test_rules import RUNC, crashing, event, why

EMPTY_DIR = [{"name": "v", "emptyDir": {}}]


def mounted(path: str) -> str:
    return f"volumeMounts: [{{name: v, mountPath: {path}}}]"


def deployment(name: str) -> Obj:
    labels = f"{{app: {name}}}"
    spec = f"replicas: 1, selector: {{matchLabels: {labels}}}, template: {{metadata: {{labels: {labels}}}}}"
    return make("Deployment", name, f"spec: {{{spec}}}, status: {{readyReplicas: 1}}")


def autoscaler(target: str, kind: str = "Deployment") -> Obj:
    spec = f"maxReplicas: 3, scaleTargetRef: {{kind: {kind}, name: {target}}}"
    return make("HorizontalPodAutoscaler", target, f"spec: {{{spec}}}")


@pytest.mark.parametrize(
    ("referrer", "expected"),
    [
        (autoscaler("shop"), "names Deployment shop, which does not exist"),
        (autoscaler("shopp-web"), "names Deployment shopp-web"),
        (autoscaler("shop-web", "StatefulSet"), "names StatefulSet shop-web"),
        (make("Service", "web-svc", "spec: {selector: {app: web}}"), "app=web matches no pod"),
        (make("PodDisruptionBudget", "shop", "spec: {selector: {matchLabels: {a: b}}}"), "a=b matches no pod"),
        (make("Ingress", "site", "spec: {defaultBackend: {service: {name: web}}}"), "Service web, which does not"),
    ],
)
def test_dangling_reference(referrer: Obj, expected: str) -> None:
    workload = deployment("shop-web")
    summary = why(workload, workload, referrer).summary
    assert "is meant for deployment/shop-web" in summary
    assert expected in summary


@pytest.mark.parametrize(
    "others",
    [
        [autoscaler("shop-db")],
        [autoscaler("shop-web2")],
        [autoscaler("shop-web-canary")],
        [autoscaler("shop", "Rollout")],
        [autoscaler("shop"), deployment("shop")],
        [autoscaler("shop"), deployment("shop-api")],
        [autoscaler("shop"), autoscaler("shop-web")],
        [make("Service", "shop", "spec: {selector: {app: idle}}"), deployment("idle")],
    ],
)
def test_reference_for_something_else(others: list[Obj]) -> None:
    workload = deployment("shop-web")
    assert not why(workload, workload, *others).findings


@pytest.mark.parametrize(
    ("container", "path", "volumes", "verdict", "is_mentioned"),
    [
        ("command: [redis-server, --dir, /data, --appendonly, 'yes']", "/data", EMPTY_DIR, "problem", True),
        ("command: [redis-server, --dir, /data, --appendonly, 'yes']", "/data", CLAIM, "ok", False),
        ("image: 'redis:7'", "/data", EMPTY_DIR, "ok", True),
        ("image: mysql", "/data", CLAIM, "problem", True),
        ("image: mysql", "/backup", CLAIM, "ok", True),
        ("image: postgres", "/var/lib/postgresql/data", CLAIM, "ok", False),
        ("image: postgres, env: [{name: PGDATA, value: /pg/data}]", "/pg", CLAIM, "ok", False),
        ("image: postgres, args: [sleep, inf]", "/data", CLAIM, "ok", False),
        ("image: bitnami/mysql", "/bitnami", CLAIM, "ok", False),
    ],
)
def test_data_directory(container: str, path: str, volumes: list[Obj], verdict: str, is_mentioned: bool) -> None:
    diagnosis = why(app(RUNNING, f"{container}, {mounted(path)}", volumes=volumes))
    assert (diagnosis.verdict, "loses its data" in diagnosis.summary) == (verdict, is_mentioned)


@pytest.mark.parametrize("path", ["/", "/etc", "/etc/app"])
def test_mount_that_prevents_the_start(path: str) -> None:
    error = f'{RUNC}error mounting "/pods/1/etc-hosts" to rootfs at "/etc/hosts": read-only file system'
    volumes = [{"name": "v", "configMap": {"name": "conf"}}]
    summary = why(app(crashing(128, "StartError", error), mounted(path), volumes=volumes)).summary
    assert (f"is mounted over {path} in" in summary) == (path != "/etc/app")


@pytest.mark.parametrize(
    ("container", "log", "expected"),
    [
        (mounted("/lib"), "exec /bin/app: no such file or directory", "mounted over /lib"),
        (mounted("/lib/modules"), "exec /bin/app: no such file or directory", "its interpreter"),
        ("", "wget: bad address 'www.shop.example'", "does not exist, or the name servers"),
        ("", "Error: getaddrinfo EAI_AGAIN www.shop.example", "name servers fail to answer"),
        ("", "dial tcp www.shop.example:80: connection refused", "no check shows"),
        (f"args: [sh, -c, 'set -eu; T=`cat /c/a 2>/dev/null`; web'], {mounted('/c')}", "", "/c/a may be missing"),
        ("args: [sh, -c, 'set -e; cat /c/a 2>/dev/null || true; web']", "", "failed with exit code 1"),
        ("args: [sh, -c, 'cat /c/a 2>/dev/null; web']", "", "failed with exit code 1"),
    ],
)
def test_exit(container: str, log: str, expected: str) -> None:
    assert expected in why(app(crashing(1), container, volumes=CLAIM), log=log).summary


def test_ready_container_may_fail_to_resolve_an_external_name() -> None:
    assert not why(app(RUNNING), log="error: lookup stats.shop.example: no such host").findings


@pytest.mark.parametrize(
    ("user", "host", "flag", "is_unknown"),
    [
        ("shop", "web", "", True),
        ("default", "web", "", False),
        ("shop", "web.example", "", False),
        ("shop", "web", "--aclfile", False),
    ],
)
def test_redis_user(user: str, host: str, flag: str, is_unknown: bool) -> None:
    client = app(crashing(1), f"env: [{{name: URL, value: 'redis://{user}:$(PASSWORD)@{host}:6379/0'}}]")
    server = app(RUNNING, f"command: [redis-server, --requirepass, x, {flag}]")
    server["metadata"]["name"] = "redis"
    summary = why(client, server, SERVICE, log="AUTH failed: WRONGPASS invalid username-password pair").summary
    assert ("defines only the user default" in summary) == is_unknown


@pytest.mark.parametrize(
    ("path", "status", "body", "expected"),
    [
        ("/", 400, "<title>400 The plain HTTP request was sent to HTTPS port</title>", "expects HTTPS"),
        ("/", 400, "Invalid host header", "as the Host header"),
        ("/a/../b", 400, "Invalid host header", "perhaps for its Host header or scheme"),
        ("/ready", 503, "no such table: users", "lacks a table"),
        ("/ready", 503, "<p>key hunter22 expired</p>", 'the response is "key [redacted] expired"'),
    ],
)
def test_probe_response(path: str, status: int, body: str, expected: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Evidence, "pod_http", lambda *_: HttpResult(status, body=body))
    probe = f"readinessProbe: {{httpGet: {{path: {path}, port: 80, scheme: HTTP}}}}"
    unready = app({"state": {"running": {}}}, f"{probe}, envFrom: [{{secretRef: {{name: key}}}}]")
    failure = event("Unhealthy", f"Readiness probe failed: HTTP probe failed with statuscode: {status}")
    assert expected in why(unready, failure, make("Secret", "key", "data: {KEY: aHVudGVyMjI=}")).summary
