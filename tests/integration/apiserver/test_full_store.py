"""A full datastore rejects new objects but still allows deletions."""

from pathlib import Path

import pytest

from tests.integration.components import start_apiserver, start_store

pytestmark = pytest.mark.slow
MAPS, PODS = "/api/v1/namespaces/default/configmaps", "/api/v1/namespaces/default/pods"


def test_pods_can_be_deleted_from_full_datastore(tmp_path: Path) -> None:
    with (
        start_store(tmp_path, 0, "ours", "--quota-backend-bytes=3000000") as store,
        start_apiserver(tmp_path, store.url, "--disable-admission-plugins=ServiceAccount") as server,
        server.http() as api,
    ):
        pod = {"metadata": {"name": "idle"}, "spec": {"containers": [{"name": "a", "image": "a"}]}}
        assert api.post(PODS, json=pod).status_code == 201
        data = {"filling": "x" * 200_000}
        codes = [api.post(MAPS, json={"metadata": {"name": f"m{n}"}, "data": data}).status_code for n in range(30)]
        assert {*codes} == {201, 500}, codes
        assert api.delete(f"{PODS}/idle").status_code == 200
        assert api.get(f"{PODS}/idle").status_code == 404
