"""Fills a control plane with the CRDs and Helm releases that a home cluster has after a year.

The CRDs are generated from a fixed seed. Their number and total size are those of a set of real ones, which had Flux,
cert-manager, Prometheus and Longhorn.
"""

import base64
import gzip
import json
import os
import random
import string

from apimachinery import Obj
from tests.integration.components import START_SECONDS
from tests.support.waiting import eventually
from tools.bench.control_plane import ControlPlane

NAMESPACE = "bench"
#: The generator exceeds a size by about a tenth, so this gives 7 MB.
CRDS, CRD_BYTES = 148, 6_400_000
#: Each has one API group.
OPERATORS = 25
RELEASES, REVISIONS = 60, 10
#: The compressed size of a release's chart and manifests. This gives 43 MB of Secrets as JSON.
RELEASE_BYTES = 40_000
#: A smaller schema is a single field.
MIN_OBJECT_BYTES = 500
#: Most fields are strings, and few have a validation rule.
FIELDS: list[Obj] = [
    *[{"type": "string"}] * 40,
    *[{"type": "boolean"}] * 10,
    *[{"type": "integer", "format": "int32", "minimum": 0}] * 10,
    *[{"type": "array", "items": {"type": "string"}, "x-kubernetes-list-type": "atomic"}] * 10,
    *[{"type": "object", "additionalProperties": {"type": "string"}}] * 5,
    *[{"type": "string", "enum": ["Always", "Never"], "default": "Always"}] * 5,
    *[{"type": "string", "pattern": "^([0-9]+(ms|s|m|h))+$"}] * 5,
    {"type": "integer", "x-kubernetes-validations": [{"rule": "self >= 0", "message": "must not be negative"}]},
]


class SchemaGenerator:
    """Makes nested OpenAPI schemas, most of whose bytes are descriptions. No two subtrees are equal."""

    def __init__(self) -> None:
        self._random = random.Random(0)
        self._words = [self._word() for _ in range(2000)]

    def _word(self) -> str:
        return "".join(self._random.choices(string.ascii_lowercase, k=self._random.randint(3, 9)))

    def _description(self) -> str:
        return " ".join(self._random.choices(self._words, k=self._random.randint(5, 45)))

    def field(self, size: int) -> Obj:
        """Returns the schema of a scalar, an object or a list, which has about `size` bytes as JSON."""
        if size < MIN_OBJECT_BYTES:
            return self._random.choice(FIELDS) | {"description": self._description()}
        if self._random.random() < 0.25:
            return {"type": "array", "description": self._description(), "items": self.object(size)}
        return self.object(size)

    def object(self, size: int) -> Obj:
        properties: Obj = {}
        remaining = size
        while remaining > 0:
            schema = self.field(int(size * self._random.random() ** 3 / 3))
            properties[self._word() + self._word().title()] = schema
            remaining -= len(json.dumps(schema))
        return {"type": "object", "description": self._description(), "properties": properties}


def group_of(operator: int) -> str:
    return f"operator-{operator}.example.com"


def resource_paths(operator: int) -> list[str]:
    """Returns the collections of an operator's custom resources, across all namespaces."""
    return [f"/apis/{group_of(operator)}/v1/kind{number}s" for number in range(operator, CRDS, OPERATORS)]


def definitions() -> list[Obj]:
    """Returns the CRDs. As with real ones, a few have half a megabyte, and most have 10 to 30 kB."""
    generator = SchemaGenerator()
    weights = [1 / (rank + 3) for rank in range(CRDS)]
    status = {"type": "object", "properties": {"lastReconciled": {"type": "string"}}}
    result = []
    for number, weight in enumerate(weights):
        group, plural = group_of(number % OPERATORS), f"kind{number}s"
        spec = generator.object(int(CRD_BYTES * weight / sum(weights)))
        schema = {"openAPIV3Schema": {"type": "object", "properties": {"spec": spec, "status": status}}}
        version = {"name": "v1", "served": True, "storage": True, "schema": schema, "subresources": {"status": {}}}
        names = {"kind": f"Kind{number}", "plural": plural}
        definition = {"group": group, "scope": "Namespaced", "names": names, "versions": [version]}
        result.append({"metadata": {"name": f"{plural}.{group}"}, "spec": definition})
    return result


def release_secret(name: str, revision: int) -> Obj:
    """Returns a revision in the format of Helm's storage driver: JSON, gzip and base64."""
    status = "deployed" if revision == REVISIONS else "superseded"
    release = {
        "name": name,
        "namespace": NAMESPACE,
        "version": revision,
        "info": {"status": status, "last_deployed": "2026-01-01T00:00:00Z"},
        "chart": {"metadata": {"name": name, "version": "1.0.0"}},
        "manifest": base64.b64encode(os.urandom(RELEASE_BYTES)).decode(),
    }
    labels = {"owner": "helm", "name": name, "status": status, "version": str(revision)}
    return {
        "metadata": {"name": f"sh.helm.release.v1.{name}.v{revision}", "labels": labels},
        "type": "helm.sh/release.v1",
        "stringData": {"release": base64.b64encode(gzip.compress(json.dumps(release).encode(), 1)).decode()},
    }


def release_objects(name: str) -> list[tuple[str, Obj]]:
    """Returns the Secrets, the Deployment and the Service of a release, each with the path of its collection."""
    core, labels = f"/api/v1/namespaces/{NAMESPACE}", {"app": name}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "app", "image": "example.com/app:1"}]}}
    deployment = {"metadata": {"name": name}, "spec": {"selector": {"matchLabels": labels}, "template": template}}
    service = {"metadata": {"name": name}, "spec": {"selector": labels, "ports": [{"port": 80}]}}
    return [
        *((f"{core}/secrets", release_secret(name, revision)) for revision in range(1, REVISIONS + 1)),
        (f"/apis/apps/v1/namespaces/{NAMESPACE}/deployments", deployment),
        (f"{core}/services", service),
    ]


def create(plane: ControlPlane) -> None:
    """Creates all objects, and waits until the custom resources are served."""
    plane.make_namespace(NAMESPACE)
    with plane.server.http() as client:
        for definition in definitions():
            client.post("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", json=definition).raise_for_status()
        for number in range(RELEASES):
            for path, body in release_objects(f"app-{number}"):
                client.post(path, json=body).raise_for_status()
        last = resource_paths((CRDS - 1) % OPERATORS)[-1]
        eventually(lambda: client.get(last).is_success, "the last CRD is served", seconds=START_SECONDS)
