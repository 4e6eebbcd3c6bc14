"""The operations in OpenAPI documents, from which clients are generated."""

from __future__ import annotations

import gzip
from functools import cache

import orjson
import pytest

from apimachinery import Obj
from apimachinery.schema.definitions import enums
from apiserver.catalog import Catalog
from apiserver.openapi import documents
from apiserver.openapi.documents import V2Fragment
from apiserver.openapi.schemas import V2, V3, enum_descriptions, load
from apiserver.openapi.v2_document import BINARY, TEXT, DocumentEncoding, V2Document

POD = "/api/v1/namespaces/{namespace}/pods/{name}"


@cache
def whole() -> Obj:
    parsed: Obj = orjson.loads(gzip.decompress(document(TEXT, Catalog())))
    return parsed


@cache
def types() -> dict[str, Obj]:
    return load(V3)


def document(form: DocumentEncoding, catalog: Catalog, more: V2Fragment | None = None) -> bytes:
    created = V2Document(form, "v1.37.0")
    created.update(tuple(catalog))
    return created.document(more)


@pytest.mark.parametrize(
    ("path", "method", "identifier", "action"),
    [
        ("/api/v1/pods", "get", "listCoreV1PodForAllNamespaces", "list"),
        ("/api/v1/namespaces/{namespace}/pods", "post", "createCoreV1NamespacedPod", "post"),
        ("/api/v1/namespaces/{namespace}/pods", "delete", "deleteCoreV1CollectionNamespacedPod", "deletecollection"),
        (POD, "put", "replaceCoreV1NamespacedPod", "put"),
        (f"{POD}/log", "get", "readCoreV1NamespacedPodLog", "get"),
        (f"{POD}/exec", "post", "connectCoreV1PostNamespacedPodExec", "connect"),
        (f"{POD}/proxy/{{path}}", "head", "connectCoreV1HeadNamespacedPodProxyWithPath", "connect"),
        ("/api/v1/watch/pods", "get", "watchCoreV1PodListForAllNamespaces", "watchlist"),
        ("/api/v1/watch/nodes/{name}", "get", "watchCoreV1Node", "watch"),
        (
            "/apis/flowcontrol.apiserver.k8s.io/v1/flowschemas/{name}/status",
            "patch",
            "patchFlowcontrolApiserverV1FlowSchemaStatus",
            "patch",
        ),
    ],
)
def test_operations_are_called_as_generated_clients_call_them(
    path: str, method: str, identifier: str, action: str
) -> None:
    operation = whole()["paths"][path][method]
    assert (operation["operationId"], operation["x-kubernetes-action"]) == (identifier, action)


def test_identifiers_are_unique() -> None:
    collected = [
        one["operationId"]
        for item in whole()["paths"].values()
        for method, one in item.items()
        if method != "parameters"
    ]
    assert len(collected) == len(set(collected))


def test_discovery_and_the_version_are_described_too() -> None:
    paths = whole()["paths"]
    assert paths["/apis/apps/"]["get"]["operationId"] == "getAppsAPIGroup"
    assert paths["/apis/apps/v1/"]["get"]["operationId"] == "getAppsV1APIResources"
    assert set(documents.ROOTS) >= {"api", "apis", "version"}
    assert list(documents.build_root_v3_document("apis/apps", "v1.37.0")["paths"]) == ["/apis/apps/"]


def test_shared_parameters_appear_once_per_path() -> None:
    item = whole()["paths"][POD]
    common = _names(item["parameters"])
    assert common == ["name", "namespace", "pretty"]
    assert "dryRun" in _names(item["patch"]["parameters"])
    assert "parameters" not in item["get"]


def _names(parameters: list[Obj]) -> list[str]:
    shared = whole()["parameters"]
    return [(shared[param["$ref"].rpartition("/")[2]] if "$ref" in param else param)["name"] for param in parameters]


def test_old_clients_find_dry_run_and_field_validation_without_following_references() -> None:
    patch = whole()["paths"][POD]["patch"]
    assert {"dryRun", "fieldValidation"} <= {param.get("name") for param in patch["parameters"]}


@pytest.mark.slow
def test_protobuf_openapi_deduplicates_parameters() -> None:
    data = gzip.decompress(document(BINARY, Catalog()))
    name = next(name for name in whole()["parameters"] if name.startswith("labelSelector-"))
    described = whole()["parameters"][name]["description"].encode()
    assert data.count(described) == 1
    assert data.count(f"#/parameters/{name}".encode()) > 100


@pytest.mark.slow
def test_incomplete_aggregated_spec_still_yields_protobuf() -> None:
    parameters = [{"name": "watch", "in": "query"}, {"name": "body", "in": "body"}, {}]
    terse = {"get": {}, "post": {"responses": {"200": {}}}, "parameters": parameters}
    more = V2Fragment({"/apis/metrics.example.com/v1/": terse}, {}, {})
    data = gzip.decompress(document(BINARY, Catalog(), more))
    assert b"/apis/metrics.example.com/v1/" in data


def test_a_group_names_only_its_own_options_and_the_core_ones() -> None:
    schemas = documents.build_v3_document(Catalog().resources_in("apps", "v1"), "apps", "v1", "v1.37.0")["components"][
        "schemas"
    ]
    options = schemas["io.k8s.apimachinery.pkg.apis.meta.v1.DeleteOptions"]["x-kubernetes-group-version-kind"]
    assert [(gvk["group"], gvk["version"]) for gvk in options] == [("", "v1"), ("apps", "v1")]


@pytest.mark.parametrize("name", ["api.resource.Quantity", "util.intstr.IntOrString"])
def test_types_that_are_written_in_several_ways_are_explained(name: str) -> None:
    assert all("description" in load(version)[f"io.k8s.apimachinery.pkg.{name}"] for version in (V2, V3))


def test_openapi_v3_has_defaults() -> None:
    schemas = documents.build_v3_document(Catalog().resources_in("apps", "v1"), "apps", "v1", "v1.37.0")["components"][
        "schemas"
    ]
    deployment = schemas["io.k8s.api.apps.v1.Deployment"]["properties"]
    assert deployment["spec"]["default"] == {}
    container = schemas["io.k8s.api.core.v1.Container"]["properties"]
    assert container["name"]["default"] == ""
    assert "default" not in container["lifecycle"]


def test_fields_with_a_choice_list_it() -> None:
    policy = whole()["definitions"]["io.k8s.api.core.v1.PodSpec"]["properties"]["restartPolicy"]
    assert policy["enum"] == ["Always", "Never", "OnFailure"]
    assert 'Possible enum values:\n - `"Always"`' in policy["description"]


@pytest.mark.parametrize(
    ("kind", "field", "default"),
    [
        ("core.v1.ContainerPort", "protocol", "TCP"),
        ("core.v1.ConfigMapKeySelector", "name", ""),
        ("core.v1.RBDVolumeSource", "keyring", "/etc/ceph/keyring"),
        ("autoscaling.v1.ScaleSpec", "replicas", 0),
        ("authentication.v1.TokenRequest", "spec", {}),
        ("apps.v1.DeploymentSpec", "selector", None),
    ],
)
def test_defaults_are_shown(kind: str, field: str, default: object) -> None:
    described = types()[f"io.k8s.api.{kind}"]["properties"][field]
    assert described.get("default") == default
    assert default != {} or "allOf" in described


def test_values_are_explained_and_no_meaning_is_left_over() -> None:
    fields = [field for schema in whole()["definitions"].values() for field in schema.get("properties", {}).values()]
    lines = {
        line
        for field in fields
        if "enum" in field
        for line in field["description"].partition("Possible enum values:\n")[2].split("\n")
    }
    assert ' - `"Always"` containers are started again whenever they end' in lines
    assert [line for line in lines if line.endswith("`") and "SIG" not in line] == []
    assert enum_descriptions().keys() <= {tuple(values) for known in enums().values() for values in known.values()}


def test_elements_have_their_values_too() -> None:
    status = types()["io.k8s.api.core.v1.PersistentVolumeClaimStatus"]["properties"]
    assert "NodeResizePending" in status["allocatedResourceStatuses"]["additionalProperties"]["enum"]
    assert "ReadWriteOnce" in status["accessModes"]["items"]["enum"]


def test_only_served_resources_are_described() -> None:
    names = whole()["definitions"]
    assert "io.k8s.api.apps.v1.Deployment" in names
    assert not [name for name in names if ".v1alpha1." in name or ".v1beta1." in name]
