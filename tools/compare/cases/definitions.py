"""CRDs, valid and mutated, and then their custom resources through every verb."""

import copy
import random
from functools import cache
from importlib.resources import files

import yaml

from apimachinery import Obj
from kinds.resources import require
from kubeclient.rest import APPLY_PATCH, JSON_PATCH, MERGE_PATCH, STRATEGIC_MERGE_PATCH
from tools.compare import bodies
from tools.compare.cases import Case
from tools.compare.cases.objects import ACCEPTS
from tools.compare.exchange import ComparedRequest

GROUP = "compare.example"
_CRD = require("apiextensions.k8s.io/v1", "customresourcedefinitions")


@cache
def crd_templates() -> list[Obj]:
    return yaml.safe_load(files("tools.compare").joinpath("definitions.yaml").read_text())


def build_crd(template: Obj, number: int) -> Obj:
    kind, plural = f"{template['kind']}{number}", f"{template['kind'].lower()}s{number}"
    parts = {"spec": template["schema"]} | ({"status": template["status"]} if "status" in template else {})
    schema: Obj = {"type": "object", "properties": parts}
    if template.get("open"):
        schema["x-kubernetes-preserve-unknown-fields"] = True
    version: Obj = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}}
    if "columns" in template:
        version["additionalPrinterColumns"] = template["columns"]
    if "selectable" in template:
        version["selectableFields"] = template["selectable"]
    if "status" in template:
        version["subresources"] = {"status": {}} | ({"scale": template["scale"]} if "scale" in template else {})
    versions = [version]
    if template.get("deprecated"):
        versions.append(version | {"name": "v1beta1", "storage": False, "deprecated": True})
    names = {"plural": plural, "kind": kind, "shortNames": [f"s{number}"], "categories": ["compare"]}
    spec = {"group": GROUP, "names": names, "scope": template.get("scope", "Namespaced"), "versions": versions}
    return {"apiVersion": _CRD.api_version, "kind": _CRD.kind, "metadata": {"name": f"{plural}.{GROUP}"}, "spec": spec}


def make(rng: random.Random, number: int) -> Case:
    template = crd_templates()[number % len(crd_templates())]
    crd = copy.deepcopy(build_crd(template, number))
    name = crd["metadata"]["name"]
    plural = crd["spec"]["names"]["plural"]
    drafts = [bodies.mutate_object(rng, _CRD, crd, rng.choice((1, 1, 2))) for _ in range(3)]
    steps = [ComparedRequest("POST", f"{_CRD.path()}?dryRun=All", draft) for draft in drafts]
    steps.append(ComparedRequest("POST", _CRD.path(), crd))
    root = f"/apis/{GROUP}/v1"
    list_path = (
        f"{root}/{plural}" if template.get("scope") == "Cluster" else f"{root}/namespaces/{bodies.NAMESPACE}/{plural}"
    )
    steps.append(ComparedRequest("GET", list_path, retry_until_served=True))
    base = {"apiVersion": f"{GROUP}/v1", "kind": crd["spec"]["names"]["kind"]}
    for index, spec in enumerate(template["objects"]):
        obj = {**base, "metadata": {"name": f"o{index}"}, "spec": spec}
        strictness = rng.choice(("Warn", "Strict", "Ignore"))
        steps.append(ComparedRequest("POST", f"{list_path}?fieldValidation={strictness}", obj, save_as="made"))
    item_path = f"{list_path}/o0"
    specs = template["objects"]
    for spec in rng.sample(specs, min(3, len(specs))):
        steps.append(ComparedRequest("PATCH", item_path, {"spec": spec}, MERGE_PATCH))
        steps.append(
            ComparedRequest(
                "PATCH", f"{item_path}?fieldManager={rng.choice('ab')}", {**base, "spec": spec}, APPLY_PATCH
            )
        )
        steps.append(
            ComparedRequest("PATCH", item_path, [{"op": "replace", "path": "/spec", "value": spec}], JSON_PATCH)
        )
    steps.append(ComparedRequest("PATCH", item_path, {"spec": specs[0]}, STRATEGIC_MERGE_PATCH))
    if "status" in template:
        status = {"conditions": [{"type": "A", "status": "X"}], "instances": 2}
        steps.append(ComparedRequest("PATCH", f"{item_path}/status", {"status": status}, MERGE_PATCH))
        steps.append(ComparedRequest("GET", f"{item_path}/scale"))
        steps.append(ComparedRequest("PATCH", f"{item_path}/scale", {"spec": {"replicas": 4}}, MERGE_PATCH))
    steps += [ComparedRequest("GET", list_path, accept=accept) for accept in ACCEPTS]
    for field in ("spec.color=red", "spec.size=3", "spec.active=true", "metadata.name=o0"):
        steps.append(ComparedRequest("GET", f"{list_path}?fieldSelector={field}"))
    steps.append(ComparedRequest("GET", list_path.replace("/v1/", "/v1beta1/")))
    steps.append(ComparedRequest("GET", f"{_CRD.path()}/{name}", accept=rng.choice(ACCEPTS)))
    return Case("custom kinds", [*steps, ComparedRequest("DELETE", f"{_CRD.path()}/{name}")])
