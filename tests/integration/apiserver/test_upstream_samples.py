"""Upstream's sample of each kind, with a value in every field, is stored and comes back unchanged.

SKIFF_TEST_SAMPLES is the directory `testdata/HEAD` of k8s.io/api. The samples are no valid objects, so each goes from
the decoder of request bodies to the datastore, past admission and validation.
"""

from __future__ import annotations

import asyncio
import os
from pathlib import Path

import httpx
import orjson
import yaml

from apimachinery import Obj, protobuf
from apimachinery.decode import JSON, PROTOBUF, decode
from apimachinery.resources import ResourceInfo
from apiserver.storage import encoding
from kinds.resources import RESOURCES
from kubeclient.etcd3 import EtcdClient
from tests.integration.components import start_apiserver, start_store

SAMPLES = Path(os.environ.get("SKIFF_TEST_SAMPLES", "absent"))


async def store(url: str, values: dict[str, bytes]) -> None:
    client = EtcdClient([url])
    for key, value in values.items():
        await client.put(key.encode(), value)
    await client.close()


def read(api: httpx.Client, one: ResourceInfo, sample: Obj) -> None:
    metadata = sample["metadata"]
    path = one.path(metadata["namespace"], metadata["name"])
    responses = {media: api.get(path, headers={"accept": media}) for media in (JSON, "application/yaml", PROTOBUF)}
    assert {response.status_code for response in responses.values()} == {200}, (path, responses[JSON].text)
    obj = responses[JSON].json()
    # The datastore's revision takes the place of the sample's, and no server stores selfLink.
    retained = {name: value for name, value in metadata.items() if name != "selfLink"}
    retained["resourceVersion"] = obj["metadata"]["resourceVersion"]
    assert obj == {**sample, "metadata": retained}, path
    assert yaml.safe_load(responses["application/yaml"].content) == obj, path
    assert responses[PROTOBUF].content == protobuf.encode(obj), path
    assert protobuf.decode(responses[PROTOBUF].content) == obj, path


if SAMPLES.is_dir():  # otherwise there is nothing to skip, which CI does not allow

    def test_samples_come_back_as_they_were_stored(tmp_path: Path) -> None:
        samples, values = {}, {}
        for resource in RESOURCES:
            file = SAMPLES / f"{resource.group or 'core'}.{resource.version}.{resource.kind}.json"
            if not resource.is_stored or not file.exists() or resource.api_version != resource.storage_api_version:
                continue
            samples[resource] = orjson.loads(file.read_bytes())
            metadata = samples[resource]["metadata"]
            obj = decode(resource, file.with_suffix(".pb").read_bytes(), PROTOBUF).obj
            values[resource.key(metadata["namespace"], metadata["name"])] = encoding.for_storage(obj)
        assert len(samples) > 50
        still = "--enable-priority-and-fairness=false"  # otherwise the server writes to the status of the FlowSchema
        with (
            start_store(tmp_path / "store") as running,
            start_apiserver(tmp_path / "apiserver", running.url, still) as server,
            server.http() as api,
        ):
            asyncio.run(store(running.url, values))
            for resource, sample in samples.items():
                read(api, resource, sample)
