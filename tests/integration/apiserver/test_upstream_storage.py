"""Our apiserver on etcd data that upstream's apiserver wrote.

`tools/compare/stored.py` made the recording, with 1.34.3.
"""

import asyncio
import base64
import json
from collections.abc import Iterator

import httpx
import pytest

from apimachinery import Obj, protobuf
from apimachinery.protobuf import wire
from component_base.clock import SystemClock
from kubeclient.etcd3 import EtcdClient
from tests.integration.components import Store, caught_up, start_apiserver, start_store
from tools.compare.bodies import SERVER_MANAGED_KINDS
from tools.compare.stored import FLAGS, RECORDING

RECORDS = {record["path"]: record for record in map(json.loads, RECORDING.read_text().splitlines())}
MERGE_PATCH = {"content-type": "application/merge-patch+json"}
LABEL = {"metadata": {"labels": {"migrated": "yes"}}}


def put(etcd: Store, values: dict[str, bytes]) -> None:
    async def write() -> None:
        async with EtcdClient([etcd.url], None, SystemClock()) as client:
            for key, value in values.items():
                await client.put(key.encode(), value)

    asyncio.run(write())


@pytest.fixture(scope="module")
def etcd(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Store]:
    with start_store(tmp_path_factory.mktemp("etcd")) as store:
        put(store, {record["key"]: base64.b64decode(record["value"]) for record in RECORDS.values()})
        yield store


@pytest.fixture(scope="module")
def client(etcd: Store, tmp_path_factory: pytest.TempPathFactory) -> Iterator[httpx.Client]:
    with start_apiserver(tmp_path_factory.mktemp("apiserver"), etcd.url, *FLAGS) as server, server.http() as api:
        yield api


def content(obj: Obj) -> Obj:
    """Returns the object without what the server maintains, and without the test's label."""
    obj = json.loads(json.dumps(obj))
    metadata = obj["metadata"]
    metadata.pop("resourceVersion", None)
    metadata.pop("managedFields", None)
    metadata.setdefault("labels", {}).pop("migrated", None)
    if obj["kind"] in SERVER_MANAGED_KINDS:
        del obj["status"]
    if obj["kind"] == "EndpointSlice":  # a change of its labels counts
        metadata.pop("generation", None)
    return obj


def expected_content(path: str) -> Obj:
    """Returns what upstream served, with the defaults that were introduced after the recorded release."""
    obj = content(RECORDS[path]["served"])
    match obj["kind"]:
        case "StatefulSet":
            obj["spec"]["updateStrategy"]["rollingUpdate"].setdefault("maxUnavailable", 1)
        case "CSIDriver":
            obj["spec"].setdefault("preventPodSchedulingIfMissing", False)
        case "CSINode":
            obj.setdefault("status", {})
    return obj


@pytest.mark.parametrize("path", RECORDS)
def test_an_object_is_served_as_by_upstream_and_survives_a_write(client: httpx.Client, path: str) -> None:
    expected = expected_content(path)
    response = client.get(path)
    assert response.is_success, response.text
    assert content(response.json()) == expected
    response = client.patch(path, json=LABEL, headers=MERGE_PATCH)
    assert response.is_success, response.text
    assert content(client.get(path).json()) == expected


def test_a_migrated_crd_keeps_its_schema_and_subresources(client: httpx.Client) -> None:
    widgets = "/apis/example.com/v1/namespaces/compare/widgets"
    widget = {"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "second"}}
    assert client.post(widgets, json=widget | {"spec": {"size": 11}}).status_code == 422
    assert client.post(widgets, json=widget | {"spec": {"size": 1}}).json()["spec"] == {"size": 1, "colour": "red"}
    assert client.get(f"{widgets}/first/scale").json()["spec"] == {"replicas": 3}


def test_an_update_keeps_a_stored_field_whose_feature_gate_is_off(client: httpx.Client, etcd: Store) -> None:
    spec = {"strategy": "OldestEmulationVersion", "preferredHolder": "b"}
    metadata = {"name": "gated", "namespace": "compare"}
    lease = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": metadata, "spec": spec}
    put(etcd, {"/registry/leases/compare/gated": protobuf.encode(lease)})
    path = "/apis/coordination.k8s.io/v1/namespaces/compare/leases/gated"
    assert client.patch(path, json=LABEL, headers=MERGE_PATCH).json()["spec"] == spec


def test_backends_of_a_v1beta1_ingress_in_protobuf_are_converted(client: httpx.Client, etcd: Store) -> None:
    port = wire.encode_varint_field(1, 0) + wire.encode_varint_field(2, 8080) + wire.encode_bytes_field(3, b"")
    backend = wire.encode_bytes_field(1, b"web") + wire.encode_bytes_field(2, port)
    cluster_name = wire.encode_bytes_field(15, b"")  # every object had this field until 1.24
    metadata = wire.encode_bytes_field(1, b"old") + wire.encode_bytes_field(3, b"compare") + cluster_name
    message = wire.encode_bytes_field(1, metadata) + wire.encode_bytes_field(2, wire.encode_bytes_field(1, backend))
    put(etcd, {"/registry/ingress/compare/old": protobuf.wrap_in_envelope("extensions/v1beta1", "Ingress", message)})
    served = client.get("/apis/networking.k8s.io/v1/namespaces/compare/ingresses/old").json()
    assert served["spec"] == {"defaultBackend": {"service": {"name": "web", "port": {"number": 8080}}}}


CONFIG_MAP = {"kind": "ConfigMap", "apiVersion": "v1", "metadata": {"name": "new", "namespace": "compare"}}
MESSAGE = protobuf.encode_message(CONFIG_MAP)
NOT_UNDERSTOOD = {
    "unknown protobuf field 99": protobuf.wrap_in_envelope(
        "v1", "ConfigMap", MESSAGE + wire.encode_varint_field(99, 0)
    ),
    'for version "v2"': protobuf.wrap_in_envelope("v2", "ConfigMap", MESSAGE),
    "expected kind ConfigMap": protobuf.wrap_in_envelope("v1", "Secret", MESSAGE),
    "unexpected EOF": protobuf.wrap_in_envelope("v1", "ConfigMap", MESSAGE[:-1]),
    'unknown field "future"': json.dumps(CONFIG_MAP | {"future": 1}, separators=(",", ":")).encode() + b"\n",
}


@pytest.mark.parametrize("reason", NOT_UNDERSTOOD)
def test_undecodable_value_is_an_error(client: httpx.Client, etcd: Store, reason: str) -> None:
    key = "/registry/configmaps/compare/new"
    collection = "/api/v1/namespaces/compare/configmaps"
    put(etcd, {key: NOT_UNDERSTOOD[reason]})
    caught_up(client)
    for response in (
        client.patch(f"{collection}/new", json=LABEL, headers=MERGE_PATCH),
        client.get(f"{collection}/new"),
        client.get(collection),
    ):
        assert response.is_error
        assert reason in response.json()["message"]
    assert client.get(f"{collection}/c1").is_success
    assert client.get("/readyz").is_success
    put(etcd, {key: protobuf.encode(CONFIG_MAP)})
    caught_up(client)
    assert client.get(collection).is_success
