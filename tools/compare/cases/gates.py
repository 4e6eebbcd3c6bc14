"""Objects that use features which some supported release lacks. Run it with `--emulate` and `--only gates:0`."""

import random
from importlib.resources import files

import yaml

from kinds.resources import require
from kubeclient.rest import STRATEGIC_MERGE_PATCH
from tools.compare.bodies import NAMESPACE
from tools.compare.cases import Case
from tools.compare.exchange import ComparedRequest


def make(rng: random.Random, number: int) -> Case:
    steps = []
    for name, sample in yaml.safe_load(files("tools.compare").joinpath("gated_objects.yaml").read_text()).items():
        info = require(*sample["resource"].split())
        path = info.path(NAMESPACE if info.namespaced else "")
        obj = {"apiVersion": info.api_version, "kind": info.kind, "metadata": {"name": name}, "spec": sample["spec"]}
        if "patch" not in sample:
            steps.append(ComparedRequest("POST", f"{path}?dryRun=All", obj))
            continue
        target = f"{path}/{name}{sample.get('subresource', '')}?dryRun=All"
        steps.append(ComparedRequest("POST", path, obj))
        steps.append(ComparedRequest("PATCH", target, sample["patch"], STRATEGIC_MERGE_PATCH))
        steps.append(ComparedRequest("DELETE", f"{path}/{name}?propagationPolicy=Background"))
    return Case("gated features", steps)
