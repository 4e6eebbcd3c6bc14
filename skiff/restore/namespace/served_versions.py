"""Converts the custom resources of a backup, which are in their storage version, to a version that is served.

It does what the apiserver does on a read; see "Versions in CustomResourceDefinitions" in Kubernetes' documentation.
"""

import base64
import copy
import ssl
import uuid
from collections.abc import Callable, Sequence

import httpx

from apimachinery import Obj
from apimachinery.errors import StatusError
from diagnostics.why.objects import field
from kubeclient.rest import RestClient
from skiff.repository.saved_objects import CRDS, SavedObject

WEBHOOK_SECONDS = 30.0


async def convert(
    objects: Sequence[SavedObject], report: Callable[[str], None], client: RestClient
) -> tuple[list[SavedObject], list[str]]:
    """Returns the objects in the same order, and a problem for each resource of which any has kept its version."""
    definitions = {crd.name: await client.find(crd.path) or crd.body for crd in objects if crd.resource == CRDS}
    converted, problems = [], dict[str, str]()
    for saved in objects:
        try:
            if definition := definitions.get(saved.resource):
                saved = SavedObject(saved.resource, await _convert(saved.body, definition, client))
                _apply_schema(saved, definition, report)
        except (StatusError, httpx.HTTPError, OSError, ValueError) as error:
            problems[saved.resource] = (
                f"{saved} is saved as {saved.body['apiVersion']}, which is not served, and cannot be converted: "
                f"{error}; serve that version or start its conversion webhook, and run this again"
            )
            if isinstance(error, httpx.TimeoutException):  # each of the others would take as long
                del definitions[saved.resource]
        converted.append(saved)
    return converted, list(problems.values())


def _apply_schema(saved: SavedObject, definition: Obj, report: Callable[[str], None]) -> None:
    """Adds the defaults that the CRD has got since the object was written, and names a field that it has lost."""
    schemas = {entry["name"]: field(entry, "schema.openAPIV3Schema", {}) for entry in definition["spec"]["versions"]}
    schema = schemas[saved.body["apiVersion"].partition("/")[2]]
    _add_defaults(saved.body, schema)
    if unknown := _unknown_field(saved.body.get("spec"), field(schema, "properties.spec", {})):
        report(f"warning: {saved} loses its field {unknown!r:.100}, which its CRD no longer has")


def _add_defaults(value: object, schema: object) -> None:
    if isinstance(value, list) and schema:
        for item in value:
            _add_defaults(item, field(schema, "items"))
    elif isinstance(value, dict) and schema:
        known = field(schema, "properties", {})
        value |= {key: copy.deepcopy(known[key]["default"]) for key in known.keys() - value if "default" in known[key]}
        for key, item in value.items():
            _add_defaults(item, known.get(key) or field(schema, "additionalProperties"))


async def _convert(body: Obj, definition: Obj, client: RestClient) -> Obj:
    group, _, version = body["apiVersion"].partition("/")
    served = [entry for entry in definition["spec"]["versions"] if entry["served"]]
    if any(entry["name"] == version for entry in served):
        return body
    if not served:
        raise ValueError("no version is")
    desired = f"{group}/{max(served, key=lambda entry: entry['storage'])['name']}"
    metadata = {key: value for key, value in body["metadata"].items() if key != "managedFields"}
    if webhook := field(definition, "spec.conversion.webhook"):
        body = await _call_webhook(webhook, body, desired, client)
        # A webhook may change nothing else in the metadata.
        metadata |= {key: field(body, f"metadata.{key}", {}) for key in ("labels", "annotations")}
    elif all(entry["name"] != version for entry in definition["spec"]["versions"]):
        # Then nothing says that the two have the same schema, and unknown fields would be dropped silently.
        schema = field(max(served, key=lambda entry: entry["storage"]), "schema.openAPIV3Schema", {})
        if unknown := _unknown_field(body.get("spec"), field(schema, "properties.spec", {})):
            raise ValueError(f"{desired} has no field {unknown!r}")
    return body | {"apiVersion": desired, "metadata": metadata}


def _unknown_field(value: object, schema: Obj) -> str:
    if isinstance(value, list) and "items" in schema:
        return next(filter(None, (_unknown_field(item, schema["items"]) for item in value)), "")
    known = schema.get("properties")
    if not (isinstance(value, dict) and known) or schema.get("x-kubernetes-preserve-unknown-fields"):
        return ""
    return next(filter(None, (_unknown_field(value[key], known[key]) if key in known else key for key in value)), "")


async def _call_webhook(webhook: Obj, body: Obj, desired: str, client: RestClient) -> Obj:
    version = next((name for name in webhook["conversionReviewVersions"] if name in ("v1", "v1beta1")), "v1")
    request = {"uid": str(uuid.uuid4()), "desiredAPIVersion": desired, "objects": [body]}
    review = {"apiVersion": f"apiextensions.k8s.io/{version}", "kind": "ConversionReview", "request": request}
    config, extensions = webhook["clientConfig"], {}
    url = httpx.URL(config.get("url", ""))
    if service := config.get("service"):
        found = await client.get(f"/api/v1/namespaces/{service['namespace']}/services/{service['name']}")
        host = found["spec"].get("externalName") or found["spec"]["clusterIP"]
        url = httpx.URL(scheme="https", host=host, port=service.get("port", 443), path=service.get("path", "/"))
        extensions["sni_hostname"] = f"{service['name']}.{service['namespace']}.svc"
    tls = ssl.create_default_context(cadata=base64.b64decode(config.get("caBundle", "")).decode() or None)
    async with httpx.AsyncClient(verify=tls, trust_env=False, timeout=WEBHOOK_SECONDS) as http:
        response = field(
            (await http.post(url, json=review, extensions=extensions)).raise_for_status().json(), "response"
        )
    match field(response, "result.status"), field(response, "convertedObjects"):
        case "Success", [{"apiVersion": api_version, "kind": kind} as result]:
            if (api_version, kind) == (desired, body["kind"]):
                return result
    raise ValueError(f"its webhook has failed: {field(response, 'result.message', 'no such object')!r:.200}")
