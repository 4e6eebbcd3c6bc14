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
from controller_manager.views import CRDS, Condition, ConditionsOnly, is_true
from kubeclient import discovery
from kubeclient.informer import METADATA_LIST, InformerFactory
from kubeclient.rest import MERGE, RestClient
from kubeclient.runner import ImperativeController
from kubeclient.views import Meta

MIGRATIONS = "/apis/storagemigration.k8s.io/v1/storageversionmigrations"
REQUIRED_VERBS = ["update", "patch", "list"]
#: Discovery may not know a new custom resource yet.
DISCOVERY_TIMEOUT_SECONDS = 60.0
#: Objects that are listed at once.
PAGE = 500
#: Status codes that are retried; other errors fail the migration.
TRANSIENT_CODES = frozenset({429, 500, 503, 504})


class _Resource(Struct, frozen=True):
    group: str = ""
    resource: str = ""


class _MigrationSpec(Struct, frozen=True):
    resource: _Resource = _Resource()


class _Status(ConditionsOnly, frozen=True):
    resourceVersion: str = ""


class Migration(Struct, frozen=True):
    metadata: Meta
    spec: _MigrationSpec = _MigrationSpec()
    status: _Status = _Status()

    @property
    def group_resource(self) -> str:
        return f"{self.spec.resource.resource}.{self.spec.resource.group}"

    def has(self, kind: str) -> bool:
        return is_true(self.status.conditions, kind)

    @property
    def is_over(self) -> bool:
        return self.has("Succeeded") or self.has("Failed")


class StorageVersionMigrator(ImperativeController):
    name = "storage-version-migrator-controller"

    def __init__(self, informers: InformerFactory, client: RestClient, clock: Clock) -> None:
        self._client = client
        self._clock = clock
        self._migrations = informers.of(MIGRATIONS, Migration)

    def watch(self, enqueue: Callable[[str], None]) -> None:
        """Enqueues migrations by group resource. Progress updates do not enqueue, since a failing sync
        writes them too.
        """
        self._migrations.add_key_handler(enqueue, lambda one: [one.group_resource], _stage)

    async def sync(self, key: str, now: float) -> float | None:
        listed = [one for one in self._migrations.values() if one.group_resource == key]
        listed.sort(key=lambda one: (not one.has("Running"), one.metadata.creationTimestamp or "", one.metadata.name))
        for one in listed:
            if one.is_over and one.has("Running"):
                await self._update_crd_status(one)
                await self._write(one, Condition("Running", "False", "MigrationCompleted", "Migration completed"))
        if not (waiting := [one for one in listed if not one.is_over]):
            return None
        one = waiting[0]
        if not one.has("Running"):
            await self._update_crd_status(one)
            await self._write(one, _running())
            return None
        wanted = one.spec.resource
        served = await discovery.resources(self._client)
        resource = next((r for r in served if (r.plural, r.group) == (wanted.resource, wanted.group)), None)
        if resource is None:
            if now < timestamps.parse_or(one.metadata.creationTimestamp, 0.0) + DISCOVERY_TIMEOUT_SECONDS:
                return 5.0
            await self._fail(one, "resource does not exist in discovery")
        elif not set(REQUIRED_VERBS) <= set(resource.verbs):
            name = f"{resource.api_version}, Resource={resource.plural}"
            await self._fail(
                one, f'resource "{name}" does not support discovery operations: [{" ".join(REQUIRED_VERBS)}]'
            )
        elif not one.status.resourceVersion:
            present = await self._page(resource, {"limit": "1"})
            await self._write(one, revision=present["metadata"]["resourceVersion"])
        else:
            await self._rewrite(one, resource)
        return None

    async def _rewrite(self, one: Migration, resource: discovery.Resource) -> None:
        """Rewrites all objects, except those written since the migration began, which are already up to date."""
        done, page = 0, {"limit": str(PAGE)}
        while True:
            response = await self._page(resource, page)
            listed, more = response.get("items") or (), response["metadata"]
            total = done + len(listed) + more.get("remainingItemCount", 0)
            for meta in (item["metadata"] for item in listed):
                if int(meta["resourceVersion"]) <= int(one.status.resourceVersion):
                    body = {"metadata": {"uid": meta["uid"], "resourceVersion": meta["resourceVersion"]}}
                    try:
                        await self._client.patch(resource.path(meta.get("namespace", ""), meta["name"]), body, MERGE)
                    except StatusError as error:
                        # A 404 without details is about the version: the next round finds one that is served.
                        if error.code in TRANSIENT_CODES or (error.code == 404 and not error.details):
                            await self._write(one, _running(total - done, total, f": {error}"))
                            raise
                        if error.code not in {404, 409}:  # changed or deleted since
                            text = f"{total - done}/{total} not yet migrated. migration encountered unhandled error: "
                            await self._fail(one, f"{text}{error}")
                            return
                done += 1
            one = await self._write(one, _running(total - done, total))
            if not more.get("continue"):
                break
            page["continue"] = more["continue"]
        done_with = Condition("Succeeded", "True", "StorageVersionMigrationSucceeded", "Migration completed")
        await self._write(one, done_with)

    async def _page(self, resource: discovery.Resource, params: dict[str, str]) -> Obj:
        return json.loads(await self._client.get_bytes(resource.collection, params, METADATA_LIST))

    async def _fail(self, one: Migration, message: str) -> None:
        await self._write(one, Condition("Failed", "True", "StorageVersionMigrationFailed", message))

    async def _write(self, one: Migration, new: Condition | None = None, revision: str = "") -> Migration:
        """Patches the migration's status. Fails with a conflict if it has changed."""
        status: Obj = {"resourceVersion": revision} if revision else {}
        if new is not None:
            status["conditions"] = to_json(set_condition(one.status.conditions, new, self._clock.now()))
        body = {"metadata": {"resourceVersion": one.metadata.resourceVersion}, "status": status}
        return convert(await self._client.patch(f"{MIGRATIONS}/{one.metadata.name}/status", body, MERGE), Migration)

    async def _update_crd_status(self, one: Migration) -> None:
        """Sets a CRD's StorageMigrating condition, and its storedVersions after a successful migration.

        Unlike upstream, a failed migration leaves the stored versions: removing one of them would lose objects.
        """
        path = f"{CRDS}/{one.group_resource}"
        if (crd := await self._client.find(path)) is None:
            return
        meta, listed = crd["metadata"], crd["status"].get("conditions") or []
        previous: Obj = next((each for each in listed if each["type"] == "StorageMigrating"), {})
        status: Obj = {}
        if not one.is_over:
            reason, message = "MigrationRunning", f"Migration {one.metadata.name} is running"
        elif one.has("Failed"):
            reason, message = "MigrationFailed", "The migration has failed"
        else:
            reason, message = "MigrationSucceeded", "The migration has succeeded "
            if previous.get("observedGeneration") == meta["generation"]:
                message += "and the stored versions have been updated"
                status["storedVersions"] = [each["name"] for each in crd["spec"]["versions"] if each["storage"]]
            else:
                message += "but the stored versions have not been updated due to a generation mismatch"
        new = {"type": "StorageMigrating", "status": str(not one.is_over), "reason": reason, "message": message}
        new |= {"lastTransitionTime": timestamps.format(self._clock.now()), "observedGeneration": meta["generation"]}
        status["conditions"] = [*(each for each in listed if each is not previous), new]
        body = {"metadata": {"resourceVersion": meta["resourceVersion"]}, "status": status}
        await self._client.patch(f"{path}/status", body, MERGE)


def _stage(one: Migration) -> tuple[object, ...]:
    return one.metadata.uid, one.has("Running"), one.status.resourceVersion, one.is_over


def _running(left: int = 0, total: int = 0, why: str = "") -> Condition:
    progress = f": {left}/{total} not yet migrated{why}" if total else ""
    return Condition("Running", "True", "MigrationRunning", f"The migration is running{progress}")
