"""CRDs for custom resource tests, and helpers that wait until they are established."""

from __future__ import annotations

import itertools
from typing import Any

import httpx

from apimachinery import Obj
from tests.support.waiting import eventually

DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
MERGE = {"content-type": "application/merge-patch+json"}
APPLY = {"content-type": "application/apply-patch+yaml"}
_groups = itertools.count(1)

SPEC: Obj = {
    "type": "object",
    "description": "What it does, and when.",
    "required": ["cron"],
    "properties": {
        "cron": {"type": "string", "pattern": r"^(\S+\s?){5}$", "description": "Minute, hour and so on."},
        "image": {"type": "string"},
        "replicas": {"type": "integer", "minimum": 1, "maximum": 10, "default": 1},
        "color": {"type": "string"},
        "limit": {"x-kubernetes-int-or-string": True},
        "free": {"type": "object", "x-kubernetes-preserve-unknown-fields": True},
        "ports": {
            "type": "array",
            "x-kubernetes-list-type": "map",
            "x-kubernetes-list-map-keys": ["name"],
            "items": {
                "type": "object",
                "required": ["name"],
                "properties": {"name": {"type": "string"}, "port": {"type": "integer"}},
            },
        },
        "tags": {"type": "array", "x-kubernetes-list-type": "set", "items": {"type": "string"}},
    },
}
STATUS: Obj = {"type": "object", "properties": {"replicas": {"type": "integer"}, "labelSelector": {"type": "string"}}}


def version(name: str = "v1", *, storage: bool = True, served: bool = True, spec: Obj | None = None) -> Obj:
    return {
        "name": name,
        "served": served,
        "storage": storage,
        "schema": {"openAPIV3Schema": {"type": "object", "properties": {"spec": spec or SPEC, "status": STATUS}}},
        "subresources": {
            "status": {},
            "scale": {
                "specReplicasPath": ".spec.replicas",
                "statusReplicasPath": ".status.replicas",
                "labelSelectorPath": ".status.labelSelector",
            },
        },
        "additionalPrinterColumns": [
            {"name": "Cron", "type": "string", "jsonPath": ".spec.cron"},
            {"name": "Replicas", "type": "integer", "jsonPath": ".spec.replicas"},
            {"name": "Age", "type": "date", "jsonPath": ".metadata.creationTimestamp"},
        ],
        "selectableFields": [{"jsonPath": ".spec.color"}],
    }


def definition(*versions: Obj, group: str = "", scope: str = "Namespaced", **spec: Any) -> Obj:
    """The definition of CronTabs, in a group of its own."""
    group = group or f"g{next(_groups)}.example.com"
    names = {"plural": "crontabs", "singular": "crontab", "kind": "CronTab", "shortNames": ["ct"]}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"crontabs.{group}"},
        "spec": {"group": group, "scope": scope, "names": names, "versions": list(versions) or [version()], **spec},
    }


def crontab(group: str, name: str, version: str = "v1", **spec: Any) -> Obj:
    return {
        "apiVersion": f"{group}/{version}",
        "kind": "CronTab",
        "metadata": {"name": name},
        "spec": {"cron": "* * * * *", **spec},
    }


def condition(obj: Obj, kind: str) -> str:
    statuses = [entry["status"] for entry in obj.get("status", {}).get("conditions") or () if entry["type"] == kind]
    return statuses[0] if statuses else ""


def establish(api: httpx.Client, made: Obj) -> str:
    """Creates a definition and waits for its kind; returns the group."""
    response = api.post(DEFINITIONS, json=made)
    assert response.status_code == 201, response.text
    wait_for(api, made["metadata"]["name"], "Established")
    group: str = made["spec"]["group"]
    return group


def wait_for(api: httpx.Client, name: str, kind: str, state: str = "True") -> Obj:
    def read() -> Obj:
        return dict(api.get(f"{DEFINITIONS}/{name}").json())

    return eventually(read, f"{name} to be {kind}={state}", accept=lambda crd: condition(crd, kind) == state)


def wait_until_gone(api: httpx.Client, path: str) -> None:
    eventually(lambda: api.get(path).status_code == 404, lambda: f"the deletion of {api.get(path).text}")


def collection(group: str, namespace: str, version: str = "v1") -> str:
    return f"/apis/{group}/{version}/namespaces/{namespace}/crontabs"
