"""Responses by which clients recognise the server: paths, allowed methods, tables and warnings."""

from __future__ import annotations

import httpx
import pytest

from apimachinery.protobuf import unwrap_envelope
from tests.integration.components import ApiServer

TABLE = {"accept": "application/json;as=Table;v=v1;g=meta.k8s.io"}
JOB = {"template": {"spec": {"containers": [{"name": "c", "image": "i"}], "restartPolicy": "Never"}}}


@pytest.mark.parametrize(
    ("method", "path", "code"),
    [
        ("GET", "/api/v1/configmaps/one", 404),
        ("GET", "/api/v1/namespaces/default/nodes", 404),
        ("GET", "/api/v1/namespaces/default/status/more", 404),
        ("POST", "/api/v1/configmaps", 405),
        ("POST", "/api/v1/watch/configmaps", 405),
        ("HEAD", "/api/v1/configmaps", 405),
        ("HEAD", "/apis", 200),
        ("HEAD", "/apis/apps/v9", 404),
        ("HEAD", "/openid/v1/jwks", 405),
        ("HEAD", "/metrics", 200),
        ("POST", "/healthz", 200),
        ("POST", "/version", 405),
    ],
)
def test_paths_and_allowed_methods(api: httpx.Client, method: str, path: str, code: int) -> None:
    assert api.request(method, path).status_code == code


def test_unknown_groups_have_no_page_unknown_versions_a_status(api: httpx.Client) -> None:
    assert api.get("/apis/nobody.example.com").text == "404 page not found\n"
    assert api.get("/apis/apps/v9").json()["reason"] == "NotFound"


AGGREGATED = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"


def test_unsupported_method_has_no_deprecation_warning(api: httpx.Client) -> None:
    path = "/api/v1/componentstatuses"
    assert "warning" in api.get(path).headers
    assert "warning" not in api.head(path).headers


def test_only_compact_json_has_trailing_newline(api: httpx.Client, namespace: str) -> None:
    maps = f"/api/v1/namespaces/{namespace}/configmaps"
    merge = {"content-type": "application/merge-patch+json"}
    responses = [
        api.post(maps, json={"metadata": {"name": "a"}}),
        api.post(maps, json={"metadata": {"name": "a"}}),
        api.get(f"{maps}/a"),
        api.get(f"{maps}/a", headers=TABLE),
        api.get(f"{maps}/b"),
        api.get(maps),
        api.get(maps, headers=TABLE),
        api.patch(f"{maps}/a", content='{"data":{"a":"b"}}', headers=merge),
        api.get("/api"),
        api.get("/apis"),
        api.get("/api/v1"),
        api.get("/apis", headers={"accept": AGGREGATED}),
        api.delete(f"{maps}/a"),
        api.get("/api/v1/nothings"),
    ]
    assert [
        (response.request.url.path, response.content[-2:]) for response in responses if response.content[-2:] != b"}\n"
    ] == []
    for path in (maps, "/api/v1/namespaces/default", f"{maps}/b"):
        assert api.get(path, params={"pretty": "true"}).content.endswith(b"\n}"), path


def test_get_by_name_ignores_watch(api: httpx.Client) -> None:
    assert api.get("/api/v1/namespaces/default", params={"watch": "true"}).json()["kind"] == "Namespace"


def test_job_deletion_orphans_pods_by_default(api: httpx.Client, namespace: str) -> None:
    path = f"/apis/batch/v1/namespaces/{namespace}/jobs"
    for name in ("silent", "explicit"):
        assert api.post(path, json={"metadata": {"name": name}, "spec": JOB}).status_code == 201
    silent = api.delete(f"{path}/silent")
    assert "child pods are preserved by default" in silent.headers["warning"]
    assert silent.json()["metadata"]["finalizers"] == ["orphan"]
    explicit = api.delete(f"{path}/explicit", params={"propagationPolicy": "Background"})
    assert "warning" not in explicit.headers
    assert explicit.json()["status"] == "Success"


def test_delete_collection_returns_previous_state(api: httpx.Client, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/configmaps"
    for name in ("a", "b", "c"):
        body = {"metadata": {"name": name, "labels": {"go": "yes"}, "finalizers": ["example.com/keep"]}}
        assert api.post(path, json=body).status_code == 201
    gone = api.delete(path, params={"labelSelector": "go=yes", "limit": 2}).json()
    assert [item["metadata"]["name"] for item in gone["items"]] == ["a", "b"]
    assert "deletionTimestamp" not in gone["items"][0]["metadata"]
    assert gone["metadata"]["continue"]


def test_system_priority_classes_stay(api: httpx.Client) -> None:
    for which in ("/system-node-critical", "?fieldSelector=metadata.name=system-node-critical"):
        rejected = api.delete(f"/apis/scheduling.k8s.io/v1/priorityclasses{which}")
        assert rejected.status_code == 403
        assert "this is a system priority class and cannot be deleted" in rejected.json()["message"]


def test_tables_mark_completed_pods_and_order_flow_schemas(api: httpx.Client, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/pods"
    pod = {"metadata": {"name": "p"}, "spec": {"containers": [{"name": "c", "image": "i"}]}}
    assert api.post(path, json=pod).status_code == 201
    merge = {"content-type": "application/merge-patch+json"}
    assert api.patch(f"{path}/p/status", content='{"status":{"phase":"Failed"}}', headers=merge).is_success
    (row,) = api.get(path, headers=TABLE).json()["rows"]
    assert row["conditions"][0]["reason"] == "Failed"
    schemas = api.get("/apis/flowcontrol.apiserver.k8s.io/v1/flowschemas", headers=TABLE).json()["rows"]
    precedences = [row["cells"][2] for row in schemas]
    assert precedences == sorted(precedences)


def test_the_scale_of_a_workload_is_a_table_too(api: httpx.Client, namespace: str) -> None:
    path = f"/apis/apps/v1/namespaces/{namespace}/deployments"
    labels = {"app": "a"}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "c", "image": "i"}]}}
    spec = {"replicas": 3, "selector": {"matchLabels": labels}, "template": template}
    assert api.post(path, json={"metadata": {"name": "d"}, "spec": spec}).status_code == 201
    scale_table = api.get(f"{path}/d/scale", headers=TABLE).json()
    assert [column["name"] for column in scale_table["columnDefinitions"]] == ["Name", "Desired", "Available", "Age"]
    assert scale_table["rows"][0]["cells"][:3] == ["d", 3, 0]


def test_subresource_without_table_falls_back_to_object(api: httpx.Client, namespace: str) -> None:
    pods = f"/api/v1/namespaces/{namespace}/pods"
    api.post(pods, json={"metadata": {"name": "p"}, "spec": {"containers": [{"name": "c", "image": "i"}]}})
    both = {"accept": f"{TABLE['accept']},application/json"}
    kinds = [api.get(f"{pods}/p/{part}", headers=both).json()["kind"] for part in ("status", "resize")]
    assert kinds == ["Table", "Pod"]
    assert api.get(f"{pods}/p/resize", headers=TABLE).status_code == 406


def test_apiserver_owns_objects_it_creates(api: httpx.Client) -> None:
    (entry,) = api.get("/api/v1/namespaces/kube-system").json()["metadata"]["managedFields"]
    assert (entry["manager"], entry["operation"]) == ("kube-apiserver", "Update")


def test_health_checks_are_counted(api: httpx.Client) -> None:
    assert api.get("/readyz").text == "ok"
    metrics_text = api.get("/metrics/slis").text
    assert 'kubernetes_healthcheck{name="etcd",type="readyz"} 1' in metrics_text
    assert 'kubernetes_healthchecks_total{name="etcd",status="success",type="readyz"}' in metrics_text


@pytest.mark.parametrize("kind", ["healthz", "livez", "readyz"])
def test_health_has_the_checks_that_upstreams_suite_looks_for(api: httpx.Client, kind: str) -> None:
    expected = {
        *("ping", "log", "etcd", "autoregister-completion"),
        "poststarthook/start-apiserver-admission-initializer",
        "poststarthook/generic-apiserver-start-informers",
        "poststarthook/start-apiextensions-informers",
        "poststarthook/start-apiextensions-controllers",
        "poststarthook/crd-informer-synced",
        "poststarthook/bootstrap-controller",
        "poststarthook/start-system-namespaces-controller",
        "poststarthook/start-service-ip-repair-controllers",
        "poststarthook/start-kube-apiserver-identity-lease-controller",
        "poststarthook/scheduling/bootstrap-system-priority-classes",
        "poststarthook/start-cluster-authentication-info-controller",
        "poststarthook/start-kube-aggregator-informers",
        "poststarthook/apiservice-registration-controller",
        "poststarthook/apiservice-status-local-available-controller",
        "poststarthook/apiservice-status-remote-available-controller",
        "poststarthook/kube-apiserver-autoregistration",
        "poststarthook/apiservice-openapi-controller",
        "poststarthook/storage-readiness",
    }
    lines = api.get(f"/{kind}", params={"verbose": "1"}).text.splitlines()
    assert {f"[+]{name} ok" for name in expected} <= set(lines)


def test_metrics_count_objects_and_watchers_as_dashboards_expect(api: httpx.Client) -> None:
    api.get("/api/v1/nodes")
    with api.stream("GET", "/api/v1/nodes", params={"watch": "true"}):
        metrics_text = api.get("/metrics").text
    assert 'apiserver_resource_objects{group="",resource="namespaces"}' in metrics_text
    assert 'apiserver_storage_objects{resource="deployments.apps"} ' in metrics_text
    watching = next(line for line in metrics_text.splitlines() if line.startswith("apiserver_longrunning_requests{"))
    assert 'verb="WATCH"' in watching
    answered = next(
        line for line in metrics_text.splitlines() if line.startswith("apiserver_request_t") and "nodes" in line
    )
    assert 'component="apiserver"' in answered


def test_metrics_cover_kubernetes_mixin_queries(api: httpx.Client) -> None:
    """The alerts and dashboards of kubernetes-mixin select by these names, labels and bounds."""
    path = "/api/v1/namespaces/default/configmaps"
    assert api.post(path, json={"metadata": {"name": "counted"}}).status_code == 201
    assert api.get(path).status_code == 200
    metric_lines = api.get("/metrics").text.splitlines()

    def told(name: str, *labels: str) -> bool:
        return any(
            line.startswith((f"{name}{{", f"{name} ")) and all(label in line for label in labels)
            for line in metric_lines
        )

    requested = ('resource="configmaps"', 'component="apiserver"')
    read = (*requested, 'verb="LIST"', 'scope="namespace"')
    assert told("apiserver_request_total", *requested, 'verb="POST"', 'scope="resource"', 'code="201"')
    assert told("apiserver_request_duration_seconds_bucket", *read, 'le="0.1"')
    assert told("apiserver_request_sli_duration_seconds_bucket", *read, 'le="1"')
    assert told("apiserver_response_sizes_sum", *read)
    assert told("apiserver_current_inflight_requests", 'request_kind="mutating"')
    admitted = ('type="admit"', 'operation="CREATE"', 'rejected="false"')
    assert told("apiserver_admission_step_admission_duration_seconds_count", *admitted)
    lifecycle = ('name="NamespaceLifecycle"', *admitted)
    assert told("apiserver_admission_controller_admission_duration_seconds_count", *lifecycle)
    assert told("apiserver_client_certificate_expiration_seconds_bucket", 'le="604800"')
    assert told("kubernetes_build_info", 'git_version="v1.37')


def test_the_group_of_apiservices_has_none(api: httpx.Client) -> None:
    names = [
        item["metadata"]["name"] for item in api.get("/apis/apiregistration.k8s.io/v1/apiservices").json()["items"]
    ]
    assert "v1.apps" in names
    assert "v1.apiregistration.k8s.io" not in names


@pytest.mark.parametrize("media", ["application/merge-patch+json", "application/strategic-merge-patch+json"])
@pytest.mark.parametrize(
    ("patch", "code", "text"),
    [
        ("[]", 400, "json: cannot unmarshal array into Go value of type map[string]interface {}"),
        ('{"metadata":{"name":null}}', 400, "was undeterminable: name must be provided"),
        ('{"metadata":{"uid":"another"}}', 422, 'metadata.uid: Invalid value: "another": field is immutable'),
        (
            '{"metadata":{"deletionTimestamp":"2020-01-01T00:00:00Z"}}',
            422,
            'metadata.deletionTimestamp: Invalid value: "2020-01-01T00:00:00Z": field is immutable',
        ),
    ],
)
def test_malformed_patches(api: httpx.Client, media: str, patch: str, code: int, text: str) -> None:
    response = api.patch("/api/v1/namespaces/default", content=patch, headers={"content-type": media})
    assert response.status_code == code
    assert text in response.json()["message"]


@pytest.mark.parametrize("path", ["/api", "/api/v1", "/apis", "/apis/apps", "/apis/apps/v1"])
def test_discovery_travels_as_protobuf(api: httpx.Client, path: str) -> None:
    plain = api.get(path).json()
    response = api.get(path, headers={"accept": "application/vnd.kubernetes.protobuf"})
    assert response.headers["content-type"] == "application/vnd.kubernetes.protobuf"
    api_version, kind, message = unwrap_envelope(response.content)
    assert (api_version, kind) == (plain.get("apiVersion", ""), plain["kind"])
    assert message


def test_the_group_of_apiservices_comes_first(api: httpx.Client) -> None:
    assert api.get("/apis").json()["groups"][0]["name"] == "apiregistration.k8s.io"


def test_flagz_and_statusz_as_text(api: httpx.Client, server: ApiServer) -> None:
    assert "\nauthorization-mode=" in api.get("/flagz").text
    assert "\nstartTime=2" in api.get("/statusz").text
    with server.http("jane", ()) as jane:
        assert jane.get("/flagz").status_code == 403


def test_flagz_and_statusz_as_versioned_objects(api: httpx.Client) -> None:
    def asked(path: str, accept: str) -> httpx.Response:
        return api.get(path, headers={"accept": accept})

    form = "application/json;g=config.k8s.io;v=v1beta1;as="
    flags = asked("/flagz", f"{form}Flagz, text/plain")
    assert flags.headers["content-type"] == f"{form}Flagz"
    assert (flags.json()["apiVersion"], flags.json()["kind"]) == ("config.k8s.io/v1beta1", "Flagz")
    shown = flags.json()["flags"]
    assert (shown["anonymous-auth"], shown["request-timeout"], shown["feature-gates"]) == ("true", "1m0s", "")
    status = asked("/statusz", f"text/plain;q=0.1,{form}Statusz")
    assert (status.json()["uptimeSeconds"] >= 0, "/livez" in status.json()["paths"]) == (True, True)
    old = asked("/statusz", f"{form}Statusz".replace("beta", "alpha").replace("json", "yaml"))
    assert old.text.startswith("apiVersion: config.k8s.io/v1alpha1")
    assert "deprecated" in old.headers["warning"]
    for refused in ("application/json", f"{form}Flagz", "text/plain;g=config.k8s.io;v=v1beta1;as=Statusz"):
        assert asked("/statusz", refused).status_code == 406
