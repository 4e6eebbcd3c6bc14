"""One store and one apiserver for all tests here; each test works in a namespace of its own."""

from __future__ import annotations

import base64
import itertools
import json
import re
from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest

from tests.integration.components import ApiServer, Store, start_apiserver, start_store

_numbers = itertools.count(1)


@pytest.fixture(scope="session")
def shared_store(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Store]:
    with start_store(tmp_path_factory.mktemp("store")) as running:
        yield running


@pytest.fixture(scope="session")
def encryption(tmp_path_factory: pytest.TempPathFactory) -> str:
    """The flag that all apiservers on the shared store need: Secrets and PodTemplates are encrypted in it."""
    keys = {"keys": [{"name": "one", "secret": base64.b64encode(b"1" * 32).decode()}]}
    entry = {"resources": ["secrets", "podtemplates"], "providers": [{"aesgcm": keys}, {"identity": {}}]}
    head = {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration"}
    file = tmp_path_factory.mktemp("encryption") / "encryption.json"
    file.write_text(json.dumps({**head, "resources": [entry]}))
    return f"--encryption-provider-config={file}"


@pytest.fixture(scope="session")
def server(tmp_path_factory: pytest.TempPathFactory, shared_store: Store, encryption: str) -> Iterator[ApiServer]:
    directory: Path = tmp_path_factory.mktemp("apiserver")
    with start_apiserver(directory, shared_store.url, encryption) as running:
        yield running


@pytest.fixture
def api(server: ApiServer) -> Iterator[httpx.Client]:
    with server.http() as client:
        yield client


@pytest.fixture
def namespace(api: httpx.Client, request: pytest.FixtureRequest) -> str:
    """With a ServiceAccount `default`, which controllers create in a whole cluster."""
    word = re.sub(r"[^a-z0-9]+", "-", request.node.name.lower()).strip("-")[:40]
    name = f"{word}-{next(_numbers)}"
    assert api.post("/api/v1/namespaces", json={"metadata": {"name": name}}).status_code == 201
    account = {"metadata": {"name": "default"}}
    assert api.post(f"/api/v1/namespaces/{name}/serviceaccounts", json=account).status_code == 201
    return name
