"""Objects on which plans are carried out step by step until nothing is left to do."""

import json
from typing import Any

from kubeclient.reconcile_plan import Batches, Create, Delete, Event, Patch, Plan, Replace, collection_and_key
from tests.unit.controller_manager.caches import NOW, THEN, Caches, actions

PODS = "/api/v1/pods"


class ControllerHarness:
    """A subclass sets `controller` before the first step."""

    controller: Any

    def __init__(self) -> None:
        self.caches = Caches()
        self.now = NOW
        self.objects: dict[tuple[str, str], dict[str, Any]] = {}
        self.events: list[tuple[str, str]] = []
        self.made: list[str] = []
        #: The apiserver refuses all writes to objects of this name.
        self.refused = ""
        self._count = 0

    def put(self, collection: str, body: dict[str, Any]) -> dict[str, Any]:
        stored = self.caches.put(collection, body)
        self.objects[collection, body["metadata"]["name"]] = stored
        return stored

    def drop(self, collection: str, name: str) -> None:
        self.caches.drop(collection, self.objects.pop((collection, name)))

    def change(self, collection: str, name: str, **spec: Any) -> None:
        current = self.objects[collection, name]
        meta = {**current["metadata"], "generation": current["metadata"].get("generation", 0) + 1}
        self.put(collection, {**current, "metadata": meta, "spec": {**current["spec"], **spec}})

    def all(self, collection: str) -> dict[str, dict[str, Any]]:
        return {name: body for (at, name), body in self.objects.items() if at == collection}

    @property
    def pods(self) -> dict[str, dict[str, Any]]:
        return self.all(PODS)

    def status(self, collection: str, name: str) -> dict[str, Any]:
        current_status: dict[str, Any] = self.objects[collection, name].get("status") or {}
        return current_status

    def step(self, key: str) -> Plan:
        plan: Plan = self.controller.reconcile(key, self.now)
        self.carry_out(plan)
        return plan

    def carry_out(self, plan: Plan) -> None:
        if self._carry_out(plan.batches):
            for batches in plan.independent:
                self._carry_out(batches)

    def _carry_out(self, batches: Batches) -> bool:
        """False if an action was rejected: then the later ones are left out."""
        for action in (action for batch in batches for action in batch):
            if isinstance(action, Event):
                self.events.append((action.reason, action.message))
            elif self.refused and self.refused == _name(action):
                if isinstance(action, Create | Patch) and action.events and action.events.failed:
                    reason, text = action.events.failed
                    self.events.append((reason, text.format(error="refused")))
                return False
            elif isinstance(action, Create):
                self.create(action)
            elif isinstance(action, Patch):
                if not self.patch(action):
                    return False
            elif isinstance(action, Replace):
                collection, _ = collection_and_key(action.path)
                self.put(collection, action.body)
            else:
                self.delete(action)
        return True

    def create(self, action: Create) -> None:
        body = json.loads(json.dumps(action.body))
        if "name" not in body["metadata"]:
            self._count += 1
            body["metadata"]["name"] = f"{body['metadata']['generateName']}{self._count}"
        body["metadata"].setdefault("generation", 1)
        collection, _ = collection_and_key(action.path)
        if action.ignore_exists and (collection, body["metadata"]["name"]) in self.objects:
            return
        self.made.append(body["metadata"]["name"])
        self.put(collection, body)

    def patch(self, action: Patch) -> bool:
        """False if the object is no longer the one that the patch is for."""
        collection, key = collection_and_key(action.path)
        found = self.objects.get((collection, key.rpartition("/")[2]))
        if found is None:
            return True
        expected = action.body.get("metadata", {}).get("resourceVersion", "")
        if expected not in ("", found["metadata"]["resourceVersion"]):
            return False
        self.put(collection, merge(found, action.body))
        return True

    def delete(self, action: Delete) -> None:
        """Deletes at once, except objects with finalizers."""
        collection, key = collection_and_key(action.path)
        name = key.rpartition("/")[2]
        body = self.objects.get((collection, name))
        if body is None:
            return
        if body["metadata"].get("finalizers"):
            self.put(collection, {**body, "metadata": {**body["metadata"], "deletionTimestamp": THEN}})
        else:
            self.drop(collection, name)

    def run_pods(self, ready: bool = True) -> None:
        """Does for new pods what the scheduler and a kubelet would do."""
        for body in list(self.pods.values()):
            if (body.get("status") or {}).get("phase", "Pending") == "Pending":
                self.finish(body["metadata"]["name"], "Running", ready)

    def finish(self, name: str, phase: str, ready: bool = False, **status: Any) -> None:
        body = self.objects[PODS, name]
        mark = {"type": "Ready", "status": str(ready), "lastTransitionTime": THEN}
        self.put(PODS, {**body, "status": {"phase": phase, "conditions": [mark], **status}})

    def settle(self, key: str, run: bool = True) -> None:
        for _ in range(60):
            if run:
                self.run_pods()
            plan = self.step(key)
            if plan.is_empty:
                return
        raise AssertionError(f"it does not come to rest: {actions(plan)}")


def _name(action: Create | Replace | Patch | Delete) -> str:
    meta = action.body["metadata"] if isinstance(action, Create) else {}
    name = meta.get("name") or meta.get("generateName", "")
    return collection_and_key(action.path, name)[1].rpartition("/")[2]


def merge(target: Any, change: Any) -> Any:
    """A merge patch (RFC 7386); of strategic patches, it only knows lists that are replaced or deleted from."""
    if not isinstance(change, dict):
        return change
    result = dict(target) if isinstance(target, dict) else {}
    for key, value in change.items():
        if key.startswith("$deleteFromPrimitiveList/"):
            field = key.partition("/")[2]
            result[field] = [item for item in result.get(field, []) if item not in value]
        elif value is None:
            result.pop(key, None)
        else:
            result[key] = merge(result.get(key), value)
    return result
