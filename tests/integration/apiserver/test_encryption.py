"""The server of these tests encrypts Secrets and PodTemplates in the datastore."""

from __future__ import annotations

import asyncio
import json

import httpx

from kubeclient.etcd3 import EtcdClient, KeyValue
from tests.integration.components import Store, caught_up
from tests.integration.etcd3.etcd_process import delete

SEALED = b"k8s:enc:aesgcm:v1:one:"


def stored(store: Store, key: str) -> KeyValue:
    async def get() -> KeyValue | None:
        client = EtcdClient([store.url])
        try:
            return await client.get(key.encode())
        finally:
            await client.close()

    result = asyncio.run(get())
    assert result is not None
    return result


def put(store: Store, key: str, value: bytes | None) -> None:
    """Sends the key to the apiserver's store; None deletes it."""

    async def write() -> None:
        client = EtcdClient([store.url])
        await (delete(client, key.encode()) if value is None else client.put(key.encode(), value))
        await client.close()

    asyncio.run(write())


def test_secrets_are_encrypted_at_rest(api: httpx.Client, namespace: str, shared_store: Store) -> None:
    secrets, key = f"/api/v1/namespaces/{namespace}/secrets", f"/registry/secrets/{namespace}/a"
    body = {"metadata": {"name": "a"}, "stringData": {"word": "open sesame"}}
    created = api.post(secrets, json=body).json()
    assert api.get(f"{secrets}/a").json() == created
    stored_value = stored(shared_store, key)
    assert stored_value.value.startswith(SEALED)
    assert b"metadata" not in stored_value.value
    counted = 'operations_total{resource="secrets",status="OK",transformation_type="to_storage",transformer_prefix='
    assert f'{counted}"k8s:enc:aesgcm:v1:"}}' in api.get("/metrics").text

    put(shared_store, key, json.dumps(created).encode())  # the stored form from before encryption was turned on
    old = api.get(f"{secrets}/a").json()
    assert old["data"] == created["data"]
    assert api.put(f"{secrets}/a", json=old).status_code == 200  # an update that only changes the stored form
    stored_value = stored(shared_store, key)
    assert stored_value.value.startswith(SEALED)
    assert api.put(f"{secrets}/a", json=api.get(f"{secrets}/a").json()).status_code == 200
    assert stored(shared_store, key) == stored_value, "what has the newest key is not written again"


def test_undecryptable_object_is_not_treated_as_deleted(api: httpx.Client, namespace: str, shared_store: Store) -> None:
    """The responses are those of kube-apiserver 1.36.2."""
    templates, key = f"/api/v1/namespaces/{namespace}/podtemplates", f"/registry/podtemplates/{namespace}/lost"
    pod = {"spec": {"containers": [{"name": "a", "image": "a"}]}}
    good, lost = ({"metadata": {"name": name}, "template": pod} for name in ("good", "lost"))
    assert api.post(templates, json=good).status_code == 201
    put(shared_store, key, SEALED + b"x" * 100)
    broken = api.get(f"{templates}/lost")
    assert broken.status_code == 500
    assert broken.json()["message"] == "Internal error occurred: cipher: message authentication failed"
    listed = api.get(templates)
    assert (listed.status_code, listed.headers["retry-after"]) == (429, "1")
    assert f'unable to transform key "{key}": cipher: message' in listed.json()["message"]
    assert api.get(templates, params={"watch": "1"}).status_code == 429
    assert api.post(templates, json=lost).status_code == 409
    assert api.get(f"{templates}/good").status_code == 200
    assert "[-]informer-sync failed" in api.get("/readyz").text
    assert api.get("/livez").status_code == 200
    assert api.delete(f"{templates}/lost").status_code == 500
    unread = {"ignoreStoreReadErrorWithClusterBreakingPotential": True}
    for name, options, code in (
        ("good", unread, 409),
        ("none", unread, 404),
        ("lost", {**unread, "gracePeriodSeconds": 0}, 422),
        ("lost", {**unread, "dryRun": ["All"]}, 200),
    ):
        response = api.request("DELETE", f"{templates}/{name}", json=options)
        assert response.status_code == code, response.text
    assert api.delete(templates, params=dict.fromkeys(unread, "true")).status_code == 422
    assert api.delete(f"{templates}/lost", params=dict.fromkeys(unread, "true")).status_code == 200
    caught_up(api)
    assert api.get(f"{templates}/lost").status_code == 404
    assert [item["metadata"]["name"] for item in api.get(templates).json()["items"]] == ["good"]
