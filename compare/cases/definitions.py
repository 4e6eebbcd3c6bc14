"""CRDs, valid and mutated, and then their custom resources through every verb."""

import copy
import random
from functools import cache
from importlib.resources import files

import yaml

from apimachinery import Obj
from compare import bodies
from compare.cases import Case
from compare.cases.objects import ACCEPTS
from compare.exchange import ComparedRequest
from kinds.resources import require
from kubeclient.rest import APPLY, JSON_PATCH, MERGE, STRATEGIC

GROUP = "compare.example"
_CRD = require("apiextensions.k8s.io/v1", "customresourcedefinitions")


@cache
def shapes() -> list[Obj]:
    return yaml.safe_load(files("compare").joinpath("definitions.yaml").read_text())


def definition(shape: Obj, number: int) -> Obj:
    kind, plural = f"{shape['kind']}{number}", f"{shape['kind'].lower()}s{number}"
    parts = {"spec": shape["schema"]} | ({"status": shape["status"]} if "status" in shape else {})
    schema: Obj = {"type": "object", "properties": parts}
    if shape.get("open"):
        schema["x-kubernetes-preserve-unknown-fields"] = True
    version: Obj = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}}
    if "columns" in shape:
        version["additionalPrinterColumns"] = shape["columns"]
    if "selectable" in shape:
        version["selectableFields"] = shape["selectable"]
    if "status" in shape:
        version["subresources"] = {"status": {}} | ({"scale": shape["scale"]} if "scale" in shape else {})
    versions = [version]
    if shape.get("deprecated"):
        versions.append(version | {"name": "v1beta1", "storage": False, "deprecated": True})
    names = {"plural": plural, "kind": kind, "shortNames": [f"s{number}"], "categories": ["compare"]}
    spec = {"group": GROUP, "names": names, "scope": shape.get("scope", "Namespaced"), "versions": versions}
    return {"apiVersion": _CRD.api_version, "kind": _CRD.kind, "metadata": {"name": f"{plural}.{GROUP}"}, "spec": spec}


def make(rng: random.Random, number: int) -> Case:
    shape = shapes()[number % len(shapes())]
    made = copy.deepcopy(definition(shape, number))
    name, plural = made["metadata"]["name"], made["spec"]["names"]["plural"]
    drafts = [bodies.changed(rng, _CRD, made, rng.choice((1, 1, 2))) for _ in range(3)]
    steps = [ComparedRequest("POST", f"{_CRD.path()}?dryRun=All", draft) for draft in drafts]
    steps.append(ComparedRequest("POST", _CRD.path(), made))
    root = f"/apis/{GROUP}/v1"
    many = f"{root}/{plural}" if shape.get("scope") == "Cluster" else f"{root}/namespaces/{bodies.NAMESPACE}/{plural}"
    steps.append(ComparedRequest("GET", many, awaited=True))
    base = {"apiVersion": f"{GROUP}/v1", "kind": made["spec"]["names"]["kind"]}
    for index, spec in enumerate(shape["objects"]):
        obj = {**base, "metadata": {"name": f"o{index}"}, "spec": spec}
        strictness = rng.choice(("Warn", "Strict", "Ignore"))
        steps.append(ComparedRequest("POST", f"{many}?fieldValidation={strictness}", obj, keep="made"))
    one, specs = f"{many}/o0", shape["objects"]
    for spec in rng.sample(specs, min(3, len(specs))):
        steps.append(ComparedRequest("PATCH", one, {"spec": spec}, MERGE))
        steps.append(ComparedRequest("PATCH", f"{one}?fieldManager={rng.choice('ab')}", {**base, "spec": spec}, APPLY))
        steps.append(ComparedRequest("PATCH", one, [{"op": "replace", "path": "/spec", "value": spec}], JSON_PATCH))
    steps.append(ComparedRequest("PATCH", one, {"spec": specs[0]}, STRATEGIC))
    if "status" in shape:
        status = {"conditions": [{"type": "A", "status": "X"}], "instances": 2}
        steps.append(ComparedRequest("PATCH", f"{one}/status", {"status": status}, MERGE))
        steps.append(ComparedRequest("GET", f"{one}/scale"))
        steps.append(ComparedRequest("PATCH", f"{one}/scale", {"spec": {"replicas": 4}}, MERGE))
    steps += [ComparedRequest("GET", many, accept=accept) for accept in ACCEPTS]
    for field in ("spec.color=red", "spec.size=3", "spec.active=true", "metadata.name=o0"):
        steps.append(ComparedRequest("GET", f"{many}?fieldSelector={field}"))
    steps.append(ComparedRequest("GET", many.replace("/v1/", "/v1beta1/")))
    steps.append(ComparedRequest("GET", f"{_CRD.path()}/{name}", accept=rng.choice(ACCEPTS)))
    return Case("custom kinds", [*steps, ComparedRequest("DELETE", f"{_CRD.path()}/{name}")])
