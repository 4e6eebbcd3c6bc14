"""Writes `status.typeChecking` and `status.observedGeneration` of ValidatingAdmissionPolicies (upstream's
pkg/controller/validatingadmissionpolicystatus).

Policies are rare and change rarely, so discovery and OpenAPI are read for each change, and CEL is imported with the
first policy.
"""

import json

from apimachinery import Obj
from apimachinery.errors import tolerate
from controller_manager.views import MetadataOnlyObject
from kubeclient.controller_runner import ImperativeController
from kubeclient.informer import InformerFactory
from kubeclient.rest import APPLY_PATCH, RestClient

POLICIES = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies"
FIELD_MANAGER = "validatingadmissionpolicy-status"


class PolicyStatusController(ImperativeController):
    """Type-checks each ValidatingAdmissionPolicy once per generation and writes its status."""

    name = "validatingadmissionpolicy-status"

    def __init__(self, informers: InformerFactory, client: RestClient) -> None:
        self._client = client
        self.primary_informer = self._policies = informers.informer_for(POLICIES, MetadataOnlyObject)

    async def sync(self, key: str, now: float) -> float | None:
        if self._policies.get(key) is None:
            return None
        policy = await self._client.get(f"{POLICIES}/{key}")
        generation = policy["metadata"].get("generation") or 0
        if generation <= ((policy.get("status") or {}).get("observedGeneration") or 0):
            return None
        warnings = await self._type_check(policy)
        status = {
            "observedGeneration": generation,
            "typeChecking": {"expressionWarnings": warnings} if warnings else {},
        }
        type_meta = {"apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingAdmissionPolicy"}
        body = {**type_meta, "metadata": {"name": key}, "status": status}
        params = {"fieldManager": FIELD_MANAGER, "force": "true"}
        await self._client.patch(f"{POLICIES}/{key}/status", body, APPLY_PATCH, params)
        return None

    async def _type_check(self, policy: Obj) -> list[Obj]:
        from apimachinery.cel.types import Type
        from controller_manager.admission_policies.type_checking import expression_warnings, resources_to_check
        from kinds.admissionregistration.expressions.openapi import SchemaTypes

        schema_types = SchemaTypes()
        fetched_paths = set[str]()

        async def fetch_type(group: str, version: str, kind: str) -> Type | None:
            path = f"/openapi/v3/apis/{group}/{version}" if group else f"/openapi/v3/api/{version}"
            if path not in fetched_paths:
                fetched_paths.add(path)
                document = await self._get_json(path)
                schema_types.add((document.get("components") or {}).get("schemas") or {})
            return schema_types.type_for_kind(group, version, kind)

        kinds: dict[tuple[str, str, str], Type] = {}
        for group, version, plural in resources_to_check(policy):
            resource_list = await self._get_json(f"/apis/{group}/{version}" if group else f"/api/{version}")
            for kind in (
                resource["kind"] for resource in resource_list.get("resources") or () if resource["name"] == plural
            ):
                object_type = await fetch_type(group, version, kind)
                if object_type is not None:
                    kinds[group, version, kind] = object_type
        param_kind = policy["spec"].get("paramKind")
        param_type = None
        if param_kind is not None:
            group, _, version = param_kind["apiVersion"].rpartition("/")
            param_type = await fetch_type(group, version, param_kind["kind"])
        return expression_warnings(policy, kinds.items(), param_type, schema_types)

    async def _get_json(self, path: str) -> Obj:
        """Fetches a discovery or OpenAPI document. Returns {} on 403 or 404."""
        with tolerate(403, 404):
            return json.loads(await self._client.get_bytes(path))
        return {}
