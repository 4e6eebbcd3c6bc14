"""Rewrites all objects of a resource in the current storage version and with the current encryption key (KEP-4192;
upstream's pkg/controller/storageversionmigrator).

A patch without changes is enough: the apiserver stores an object again if its stored form is not the present one. Each
step ends with a write of the migration's status, which begins the next step, also after a restart. A resource has one
migration at a time.
"""

import json
from collections.abc import Callable

from msgspec import Struct, convert

from apimachinery import Obj, timestamps
from apimachinery.errors import StatusError
from component_base.clock import Clock
from controller_manager.conditions import set_condition, to_json
from controller_manager.views import CRDS, Condition, ConditionsOnlyStatus, is_condition_true
from kubeclient import discovery
from kubeclient.controller_runner import ImperativeController
from kubeclient.informer import METADATA_LIST, InformerFactory
from kubeclient.rest import MERGE_PATCH, RestClient
from kubeclient.views import Meta

MIGRATIONS = "/apis/storagemigration.k8s.io/v1/storageversionmigrations"
REQUIRED_VERBS = ["update", "patch", "list"]
#: Discovery may not know a new custom resource yet.
DISCOVERY_TIMEOUT_SECONDS = 60.0
#: Objects that are listed at once.
PAGE_SIZE = 500
#: Status codes that are retried; other errors fail the migration.
TRANSIENT_CODES = frozenset({429, 500, 503, 504})


class _Resource(Struct, frozen=True):
    group: str = ""
    resource: str = ""


class _MigrationSpec(Struct, frozen=True):
    resource: _Resource = _Resource()


class _Status(ConditionsOnlyStatus, frozen=True):
    resourceVersion: str = ""


class StorageVersionMigration(Struct, frozen=True):
    metadata: Meta
    spec: _MigrationSpec = _MigrationSpec()
    status: _Status = _Status()

    @property
    def group_resource(self) -> str:
        return f"{self.spec.resource.resource}.{self.spec.resource.group}"

    def has_condition(self, condition_type: str) -> bool:
        return is_condition_true(self.status.conditions, condition_type)

    @property
    def is_finished(self) -> bool:
        return self.has_condition("Succeeded") or self.has_condition("Failed")


class StorageVersionMigrator(ImperativeController):
    name = "storage-version-migrator-controller"

    def __init__(self, informers: InformerFactory, client: RestClient, clock: Clock) -> None:
        self._client = client
        self._clock = clock
        self._migrations = informers.informer_for(MIGRATIONS, StorageVersionMigration)

    def watch(self, enqueue: Callable[[str], None]) -> None:
        """Enqueues migrations by group resource. Progress updates do not enqueue, since a failing sync
        writes them too.
        """
        self._migrations.add_key_handler(enqueue, lambda migration: [migration.group_resource], _state_fields)

    async def sync(self, key: str, now: float) -> float | None:
        migrations = [migration for migration in self._migrations.values() if migration.group_resource == key]
        migrations.sort(
            key=lambda m: (not m.has_condition("Running"), m.metadata.creationTimestamp or "", m.metadata.name)
        )
        for migration in migrations:
            if migration.is_finished and migration.has_condition("Running"):
                await self._update_crd_status(migration)
                await self._update_status(
                    migration, Condition("Running", "False", "MigrationCompleted", "Migration completed")
                )
        if not (unfinished := [migration for migration in migrations if not migration.is_finished]):
            return None
        migration = unfinished[0]
        if not migration.has_condition("Running"):
            await self._update_crd_status(migration)
            await self._update_status(migration, _running_condition())
            return None
        target = migration.spec.resource
        served = await discovery.discover_resources(self._client)
        resource = next((r for r in served if (r.plural, r.group) == (target.resource, target.group)), None)
        if resource is None:
            if now < timestamps.parse_or(migration.metadata.creationTimestamp, 0.0) + DISCOVERY_TIMEOUT_SECONDS:
                return 5.0
            await self._fail(migration, "resource does not exist in discovery")
        elif not set(REQUIRED_VERBS) <= set(resource.verbs):
            name = f"{resource.api_version}, Resource={resource.plural}"
            await self._fail(
                migration, f'resource "{name}" does not support discovery operations: [{" ".join(REQUIRED_VERBS)}]'
            )
        elif not migration.status.resourceVersion:
            first_page = await self._list_page(resource, {"limit": "1"})
            await self._update_status(migration, revision=first_page["metadata"]["resourceVersion"])
        else:
            await self._migrate_objects(migration, resource)
        return None

    async def _migrate_objects(self, migration: StorageVersionMigration, resource: discovery.Resource) -> None:
        """Rewrites all objects, except those written since the migration began, which are already up to date."""
        migrated = 0
        params = {"limit": str(PAGE_SIZE)}
        while True:
            response = await self._list_page(resource, params)
            items = response.get("items") or ()
            list_meta = response["metadata"]
            total = migrated + len(items) + list_meta.get("remainingItemCount", 0)
            for meta in (item["metadata"] for item in items):
                if int(meta["resourceVersion"]) <= int(migration.status.resourceVersion):
                    body = {"metadata": {"uid": meta["uid"], "resourceVersion": meta["resourceVersion"]}}
                    try:
                        await self._client.patch(
                            resource.path(meta.get("namespace", ""), meta["name"]), body, MERGE_PATCH
                        )
                    except StatusError as error:
                        # A 404 without details is about the version: the next round finds one that is served.
                        if error.code in TRANSIENT_CODES or (error.code == 404 and not error.details):
                            await self._update_status(
                                migration, _running_condition(total - migrated, total, f": {error}")
                            )
                            raise
                        if error.code not in {404, 409}:  # changed or deleted since
                            prefix = (
                                f"{total - migrated}/{total} not yet migrated. migration encountered unhandled error: "
                            )
                            await self._fail(migration, f"{prefix}{error}")
                            return
                migrated += 1
            migration = await self._update_status(migration, _running_condition(total - migrated, total))
            if not list_meta.get("continue"):
                break
            params["continue"] = list_meta["continue"]
        succeeded = Condition("Succeeded", "True", "StorageVersionMigrationSucceeded", "Migration completed")
        await self._update_status(migration, succeeded)

    async def _list_page(self, resource: discovery.Resource, params: dict[str, str]) -> Obj:
        return json.loads(await self._client.get_bytes(resource.collection, params, METADATA_LIST))

    async def _fail(self, migration: StorageVersionMigration, message: str) -> None:
        await self._update_status(migration, Condition("Failed", "True", "StorageVersionMigrationFailed", message))

    async def _update_status(
        self, migration: StorageVersionMigration, condition: Condition | None = None, revision: str = ""
    ) -> StorageVersionMigration:
        """Patches the migration's status. Fails with a conflict if it has changed."""
        status: Obj = {"resourceVersion": revision} if revision else {}
        if condition is not None:
            status["conditions"] = to_json(set_condition(migration.status.conditions, condition, self._clock.now()))
        body = {"metadata": {"resourceVersion": migration.metadata.resourceVersion}, "status": status}
        return convert(
            await self._client.patch(f"{MIGRATIONS}/{migration.metadata.name}/status", body, MERGE_PATCH),
            StorageVersionMigration,
        )

    async def _update_crd_status(self, migration: StorageVersionMigration) -> None:
        """Sets a CRD's StorageMigrating condition, and its storedVersions after a successful migration.

        Unlike upstream, a failed migration leaves the stored versions: removing one of them would lose objects.
        """
        path = f"{CRDS}/{migration.group_resource}"
        if (crd := await self._client.find(path)) is None:
            return
        meta = crd["metadata"]
        conditions = crd["status"].get("conditions") or []
        previous: Obj = next((c for c in conditions if c["type"] == "StorageMigrating"), {})
        status: Obj = {}
        if not migration.is_finished:
            reason = "MigrationRunning"
            message = f"Migration {migration.metadata.name} is running"
        elif migration.has_condition("Failed"):
            reason = "MigrationFailed"
            message = "The migration has failed"
        else:
            reason = "MigrationSucceeded"
            message = "The migration has succeeded "
            if previous.get("observedGeneration") == meta["generation"]:
                message += "and the stored versions have been updated"
                status["storedVersions"] = [
                    version["name"] for version in crd["spec"]["versions"] if version["storage"]
                ]
            else:
                message += "but the stored versions have not been updated due to a generation mismatch"
        new = {
            "type": "StorageMigrating",
            "status": str(not migration.is_finished),
            "reason": reason,
            "message": message,
        }
        new |= {"lastTransitionTime": timestamps.format(self._clock.now()), "observedGeneration": meta["generation"]}
        status["conditions"] = [*(c for c in conditions if c is not previous), new]
        body = {"metadata": {"resourceVersion": meta["resourceVersion"]}, "status": status}
        await self._client.patch(f"{path}/status", body, MERGE_PATCH)


def _state_fields(migration: StorageVersionMigration) -> tuple[object, ...]:
    return (
        migration.metadata.uid,
        migration.has_condition("Running"),
        migration.status.resourceVersion,
        migration.is_finished,
    )


def _running_condition(remaining: int = 0, total: int = 0, detail: str = "") -> Condition:
    progress = f": {remaining}/{total} not yet migrated{detail}" if total else ""
    return Condition("Running", "True", "MigrationRunning", f"The migration is running{progress}")
