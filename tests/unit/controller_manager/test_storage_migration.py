"""Which changes of a StorageVersionMigration bring a round."""

import json

from controller_manager.storage_version_migration import MIGRATIONS, Migration, StorageVersionMigrator
from kubeclient.informer import Informers
from kubeclient.kubeconfig import KubeConfig
from kubeclient.rest import RestClient, WatchEvent
from tests.manual_clock import ManualClock


def test_its_own_notes_do_not_end_the_pause_after_a_failure() -> None:
    """While a webhook is down for an object on the second page, each round writes two different ones."""
    client, clock, keys = RestClient(KubeConfig("http://memory")), ManualClock(), list[str]()
    informers = Informers(client, clock)
    StorageVersionMigrator(informers, client, clock).watch(keys.append)

    def brings_a_round(kind: str, message: str, revision: str = "7") -> bool:
        keys.clear()
        status = {"resourceVersion": revision, "conditions": [{"type": kind, "status": "True", "message": message}]}
        body = {"metadata": {"name": "m"}, "status": status}
        informers.of(MIGRATIONS, Migration).apply(WatchEvent("MODIFIED", json.dumps(body).encode()))
        return bool(keys)

    assert brings_a_round("Running", "", revision="")
    assert brings_a_round("Running", "")
    assert not brings_a_round("Running", "10/510 not yet migrated")
    assert not brings_a_round("Running", "5/510 not yet migrated: failed calling webhook")
    assert brings_a_round("Succeeded", "Migration completed")
