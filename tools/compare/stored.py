"""Records what upstream's apiserver stores in etcd and what it serves for those values.

`python -m tools.compare.stored DIRECTORY_OF_UPSTREAM_BINARIES` rewrites the recording, which
`tests/integration/apiserver/test_upstream_storage.py` replays against our apiserver.
"""

import asyncio
import base64
import copy
import json
import sys
import tempfile
import uuid
from collections.abc import Iterator
from pathlib import Path

import httpx
import yaml

from apimachinery import Obj
from component_base.clock import SystemClock
from kubeclient.etcd3 import EtcdClient
from tests.integration.components import start_apiserver, start_store
from tests.support.waiting import eventually
from tools.compare import bodies

RECORDING = Path(__file__).parents[2] / "tests/integration/apiserver/upstream_storage.jsonl"
#: The recorded webhooks and policies are data; they must not act on the requests that follow.
FLAGS = (
    "--allow-privileged=true",
    "--authorization-mode=RBAC",
    "--endpoint-reconciler-type=none",
    "--disable-admission-plugins=MutatingAdmissionWebhook,ValidatingAdmissionWebhook,ValidatingAdmissionPolicy,"
    "ServiceAccount,Priority,RuntimeClass,ResourceQuota,LimitRanger",
)
_INPUT = Path(__file__).with_name("stored_objects.yaml")
_STORED = {info.kind: info for info in bodies.KINDS if info.api_version == info.storage_api_version}


def _objects_to_create() -> Iterator[tuple[str, Obj]]:
    yield "/api/v1/namespaces", {"metadata": {"name": bodies.NAMESPACE}}
    full = bodies.full_objects()
    for kind, info in _STORED.items():
        if kind == "CustomResourceDefinition":
            continue
        body = copy.deepcopy(full.get(f"{kind}.{info.api_version}") or full.get(kind, {}))
        name = bodies.object_name(info, 1)
        if kind == "APIService":
            body["spec"]["group"] = name.removeprefix("v1.")
        yield info.path(bodies.NAMESPACE), body | {"metadata": {"name": name}}
    yield from yaml.safe_load(_INPUT.read_text())["created"]


def _create(api: httpx.Client, collection: str, body: Obj) -> dict[str, str]:
    """Creates an object and returns {etcd key: API path}; nothing if this release does not serve the kind."""
    name = body["metadata"]["name"]
    is_custom = body.get("kind") == "Widget"
    if is_custom:
        eventually(lambda: api.get(collection).is_success, seconds=60)
    response = api.post(collection, json=body)
    if response.status_code == 404:
        print(f"not served by this release: {collection}")
        return {}
    assert response.is_success, response.text
    if is_custom:
        return {f"/registry/example.com/widgets/{bodies.NAMESPACE}/{name}": f"{collection}/{name}"}
    return {_STORED[response.json()["kind"]].key(bodies.NAMESPACE, name): f"{collection}/{name}"}


async def _record(api: httpx.Client, etcd_url: str) -> list[Obj]:
    paths: dict[str, str] = {}
    async with EtcdClient([etcd_url], None, SystemClock()) as etcd:
        for number, obj in enumerate(yaml.safe_load(_INPUT.read_text())["earlier"]):
            info = _STORED[obj["kind"]]
            metadata = obj.setdefault("metadata", {})
            name = metadata.setdefault("name", f"earlier-{number}")
            metadata |= {"uid": str(uuid.uuid4()), "creationTimestamp": "2020-01-01T00:00:00Z"}
            if info.namespaced:
                metadata["namespace"] = bodies.NAMESPACE
            key = info.key(bodies.NAMESPACE, name)
            await etcd.put(key.encode(), json.dumps(obj).encode() + b"\n")
            paths[key] = info.path(bodies.NAMESPACE, name)
        for collection, body in _objects_to_create():
            paths |= await asyncio.to_thread(_create, api, collection, body)
        records = []
        for key, path in paths.items():
            served = (await asyncio.to_thread(api.get, path)).raise_for_status().json()
            revision = int(served["metadata"].pop("resourceVersion"))
            (stored,) = (await etcd.range(key.encode(), revision=revision)).kvs
            value = base64.b64encode(stored.value).decode()
            records.append({"key": key, "path": path, "value": value, "served": served})
        return records


def main(binaries: Path) -> None:
    """Runs upstream's apiserver on a temporary etcd and writes RECORDING."""
    with (
        tempfile.TemporaryDirectory() as directory,
        start_store(Path(directory), program=str(binaries / "etcd")) as etcd,
        start_apiserver(Path(directory), etcd.url, *FLAGS, program=[str(binaries / "kube-apiserver")]) as server,
        server.http() as api,
    ):
        eventually(lambda: api.get("/readyz").is_success, seconds=120)
        records = asyncio.run(_record(api, etcd.url))
    RECORDING.write_text("".join(json.dumps(record, separators=(",", ":")) + "\n" for record in records))
    print(f"recorded {len(records)} objects")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
