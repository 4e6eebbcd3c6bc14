"""Writes `status.typeChecking` and `status.observedGeneration` of ValidatingAdmissionPolicies (upstream's
pkg/controller/validatingadmissionpolicystatus).

Policies are rare and change rarely, so discovery and OpenAPI are read for each change, and CEL is imported with the
first policy.
"""

import json

from apimachinery import Obj
from apimachinery.errors import tolerate
from controller_manager.views import AnyObject
from kubeclient.informer import InformerFactory
from kubeclient.rest import APPLY, RestClient
from kubeclient.runner import ImperativeController

POLICIES = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies"
MANAGER = "validatingadmissionpolicy-status"


class PolicyStatusController(ImperativeController):
    """Type-checks each ValidatingAdmissionPolicy once per generation and writes its status."""

    name = "validatingadmissionpolicy-status"

    def __init__(self, informers: InformerFactory, client: RestClient) -> None:
        self._client = client
        self.followed = self._policies = informers.of(POLICIES, AnyObject)

    async def sync(self, key: str, now: float) -> float | None:
        if self._policies.get(key) is None:
            return None
        policy = await self._client.get(f"{POLICIES}/{key}")
        generation = policy["metadata"].get("generation") or 0
        if generation <= ((policy.get("status") or {}).get("observedGeneration") or 0):
            return None
        found = await self._warnings(policy)
        status = {"observedGeneration": generation, "typeChecking": {"expressionWarnings": found} if found else {}}
        kind = {"apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingAdmissionPolicy"}
        body = {**kind, "metadata": {"name": key}, "status": status}
        params = {"fieldManager": MANAGER, "force": "true"}
        await self._client.patch(f"{POLICIES}/{key}/status", body, APPLY, params)
        return None

    async def _warnings(self, policy: Obj) -> list[Obj]:
        from apimachinery.cel.types import Type
        from controller_manager.admission_policies.type_checking import named_resources, warnings
        from kinds.admissionregistration.expressions.openapi import SchemaTypes

        known, fetched = SchemaTypes(), set[str]()

        async def type_of(group: str, version: str, kind: str) -> Type | None:
            path = f"/openapi/v3/apis/{group}/{version}" if group else f"/openapi/v3/api/{version}"
            if path not in fetched:
                fetched.add(path)
                document = await self._read(path)
                known.add((document.get("components") or {}).get("schemas") or {})
            return known.kind(group, version, kind)

        kinds: dict[tuple[str, str, str], Type] = {}
        for group, version, plural in named_resources(policy):
            listed = await self._read(f"/apis/{group}/{version}" if group else f"/api/{version}")
            for kind in (one["kind"] for one in listed.get("resources") or () if one["name"] == plural):
                what = await type_of(group, version, kind)
                if what is not None:
                    kinds[group, version, kind] = what
        param_kind, params = policy["spec"].get("paramKind"), None
        if param_kind is not None:
            group, _, version = param_kind["apiVersion"].rpartition("/")
            params = await type_of(group, version, param_kind["kind"])
        return warnings(policy, kinds.items(), params, known)

    async def _read(self, path: str) -> Obj:
        """Fetches a discovery or OpenAPI document. Returns {} on 403 or 404."""
        with tolerate(403, 404):
            return json.loads(await self._client.get_bytes(path))
        return {}
