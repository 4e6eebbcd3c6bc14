"""The string formats of CRD schemas: one case for each format, with one dry run for each sample value."""

import random

from tools.compare.cases import Case
from tools.compare.cases.definitions import GROUP, build_crd
from tools.compare.exchange import ComparedRequest
from tools.compare.format_samples import INVALID, VALID

_CRDS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"


def make(rng: random.Random, number: int) -> Case:
    name = sorted(VALID)[number % len(VALID)]
    crd = build_crd({"kind": "Format", "scope": "Cluster", "schema": {"type": "string", "format": name}}, number)
    names = crd["spec"]["names"]
    path = f"/apis/{GROUP}/v1/{names['plural']}"
    steps = [ComparedRequest("POST", _CRDS, crd), ComparedRequest("GET", path, retry_until_served=True)]
    for value in (*VALID[name], *INVALID.get(name, ())):
        obj = {"apiVersion": f"{GROUP}/v1", "kind": names["kind"], "metadata": {"name": "sample"}, "spec": value}
        steps.append(ComparedRequest("POST", f"{path}?dryRun=All", obj))
    return Case(f"format {name}", [*steps, ComparedRequest("DELETE", f"{_CRDS}/{crd['metadata']['name']}")])
