"""Which changes of a StorageVersionMigration bring a round, and when it must not succeed."""

import json

import httpx
import pytest
from msgspec import convert

from apimachinery.errors import StatusError
from controller_manager.storage_version_migration import MIGRATIONS, StorageVersionMigration, StorageVersionMigrator
from kubeclient.discovery import Resource
from kubeclient.informer import InformerFactory
from kubeclient.kubeconfig import KubeConfig
from kubeclient.rest import RestClient, WatchEvent
from tests.support.manual_clock import ManualClock


def test_own_writes_do_not_reset_backoff() -> None:
    """While a webhook is down for an object on the second page, each round writes two different ones."""
    client, clock, keys = RestClient(KubeConfig("http://memory")), ManualClock(), list[str]()
    informers = InformerFactory(client, clock)
    StorageVersionMigrator(informers, client, clock).watch(keys.append)

    def brings_a_round(kind: str, message: str, revision: str = "7") -> bool:
        keys.clear()
        status = {"resourceVersion": revision, "conditions": [{"type": kind, "status": "True", "message": message}]}
        body = {"metadata": {"name": "m"}, "status": status}
        informers.informer_for(MIGRATIONS, StorageVersionMigration).apply(
            WatchEvent("MODIFIED", json.dumps(body).encode())
        )
        return bool(keys)

    assert brings_a_round("Running", "", revision="")
    assert brings_a_round("Running", "")
    assert not brings_a_round("Running", "10/510 not yet migrated")
    assert not brings_a_round("Running", "5/510 not yet migrated: failed calling webhook")
    assert brings_a_round("Succeeded", "Migration completed")


async def test_objects_of_a_version_that_is_switched_off_meanwhile_do_not_pass_for_deleted() -> None:
    """After a success, people drop the old storage version or the old key."""
    meta, written = {"name": "a", "uid": "1", "resourceVersion": "7"}, list[str]()

    def answer(request: httpx.Request) -> httpx.Response:
        if request.url.path.endswith("/dbs/a"):
            return httpx.Response(404, text="404 page not found")
        written.append(request.content.decode())
        return httpx.Response(200, json={"metadata": meta, "items": [{"metadata": meta}]})

    client, clock = RestClient(KubeConfig("http://memory"), transport=httpx.MockTransport(answer)), ManualClock()
    migrator = StorageVersionMigrator(InformerFactory(client, clock), client, clock)
    migration = convert({"metadata": meta, "status": {"resourceVersion": "7"}}, StorageVersionMigration)
    with pytest.raises(StatusError):
        await migrator._migrate_objects(migration, Resource("a.io", "v1", "dbs", "Db", False, ()))
    assert "1/1 not yet migrated" in written[-1]
