"""Generates random scenarios from `cast.yaml`: what users and tools do to a workload, in any order."""

import json
import random
import re
from functools import cache
from importlib.resources import files
from itertools import chain
from typing import Any

import yaml

from apimachinery import Obj
from tools.compare.scenarios.steps import Step

_ABSENT = "absent"
_RANGE = re.compile(r"(.*?)(\d)-(\d)")
#: Out of ten steps, how many change the main object, and how many a related object.
_MAIN_WEIGHT, _RELATED_WEIGHT = 4, 2
#: One step in eight starts after one of these delays (seconds), before the previous one has settled.
_EARLY_STEP_ODDS, _EARLY_STEP_DELAYS = 8, (1, 2)


@cache
def _read(name: str) -> Any:
    return yaml.safe_load(files("tools.compare.scenarios").joinpath(name).read_text())


def workloads() -> dict[str, list[Step]]:
    """Returns the fixed scenarios by name."""
    return _read("workloads.yaml")


def random_scenario(seed: int, number: int) -> list[Step]:
    """Generates a scenario; the result depends only on `seed` and `number`."""
    rng = random.Random(f"{seed}:{number}")
    cast = _read("cast.yaml")
    main = rng.choices(cast["mains"], [item["share"] for item in cast["mains"]])[0]
    head = _identity(main["create"])
    name = main["create"]["metadata"]["name"]
    placeholders = {"MAIN": name, "OWNERVERSION": head["apiVersion"], "OWNERKIND": head["kind"], "OWNER": name}

    def draw(template: Any) -> Any:
        return json.loads(
            re.sub(
                "|".join(placeholders), lambda match: placeholders[match[0]], json.dumps(_instantiate(rng, template))
            )
        )

    obj: Obj = draw(main["create"])
    applicable = [item for item in cast["others"] if obj["kind"] != "Pod" or "scaleTargetRef" not in str(item)]
    others = draw(rng.sample(applicable, rng.choice((0, 1, 1, 2))))
    together = [item if isinstance(item, list) else [item] for item in others]
    related: list[Obj] = list(chain.from_iterable(together))
    rng.shuffle(groups := [[obj], *together])
    steps: list[Step] = [{"create": item} for item in chain.from_iterable(groups)]
    if any(item["kind"] == "CustomResourceDefinition" for item in related):
        steps.append({"wait": 30})  # the garbage collector's discovery period
    for _ in range(rng.randint(2, 6)):
        if not rng.randrange(_EARLY_STEP_ODDS):
            steps[-1]["soon"] = rng.choice(_EARLY_STEP_DELAYS)
        roll = rng.randrange(10)
        if roll < _MAIN_WEIGHT:
            steps.append(_patch_step(head, draw(rng.choice(main["patch"]))))
        elif roll < _MAIN_WEIGHT + _RELATED_WEIGHT and related:
            chosen = rng.choice(related)
            changes = [_patch_step(_identity(chosen), draw(item)) for item in cast["changes"].get(chosen["kind"], ())]
            steps.append(rng.choice([*changes, {"delete": _identity(chosen)}, {"create": chosen}]))
        else:
            step = draw(rng.choice(rng.choice(cast["steps"])))
            references = {f"{name}OBJECT": head, f"{name}AGAIN": obj}
            steps.append({verb: references.get(str(argument), argument) for verb, argument in step.items()})
    return steps


def _identity(obj: Obj) -> Obj:
    return {"apiVersion": obj["apiVersion"], "kind": obj["kind"], "metadata": {"name": obj["metadata"]["name"]}}


def _patch_step(head: Obj, change: Obj) -> Step:
    """`change` has fields of the object, and perhaps a subresource."""
    subresource = {"subresource": change.pop("subresource")} if "subresource" in change else {}
    return {"patch": {**head, **change, "metadata": {**change.get("metadata", {}), **head["metadata"]}}, **subresource}


def _instantiate(rng: random.Random, template: Any) -> Any:
    if isinstance(template, dict):
        if template.keys() == {"any"}:
            return _instantiate(rng, rng.choice(template["any"]))
        parts = ((key, _instantiate(rng, value)) for key, value in template.items())
        return {key: value for key, value in parts if value != _ABSENT}
    if isinstance(template, list):
        return [_instantiate(rng, item) for item in template]
    if isinstance(template, str) and (match := _RANGE.fullmatch(template)):
        number = rng.randint(int(match[2]), int(match[3]))
        return f"{match[1]}{number}" if match[1] else number
    return template
