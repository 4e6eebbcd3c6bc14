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
from compare.stories.steps import Step

_ABSENT = "absent"
_RANGE = re.compile(r"(.*?)(\d)-(\d)")
#: Out of ten steps, how many change the main object, and how many a related object.
_OF_MAIN, _OF_OTHERS = 4, 2
#: One step in eight starts after one of these delays (seconds), before the previous one has settled.
_HASTY, _SOON = 8, (1, 2)


@cache
def _read(name: str) -> Any:
    return yaml.safe_load(files("compare.stories").joinpath(name).read_text())


def workloads() -> dict[str, list[Step]]:
    """Returns the fixed scenarios by name."""
    return _read("workloads.yaml")


def story(seed: int, number: int) -> list[Step]:
    """Generates a scenario; the result depends only on `seed` and `number`."""
    rng, cast = random.Random(f"{seed}:{number}"), _read("cast.yaml")
    main = rng.choices(cast["mains"], [one["share"] for one in cast["mains"]])[0]
    head, name = _head(main["create"]), main["create"]["metadata"]["name"]
    words = {"MAIN": name, "OWNERVERSION": head["apiVersion"], "OWNERKIND": head["kind"], "OWNER": name}

    def draw(template: Any) -> Any:
        return json.loads(re.sub("|".join(words), lambda found: words[found[0]], json.dumps(_drawn(rng, template))))

    obj: Obj = draw(main["create"])
    fitting = [one for one in cast["others"] if obj["kind"] != "Pod" or "scaleTargetRef" not in str(one)]
    others = draw(rng.sample(fitting, rng.choice((0, 1, 1, 2))))
    together = [one if isinstance(one, list) else [one] for one in others]
    beside: list[Obj] = list(chain.from_iterable(together))
    rng.shuffle(groups := [[obj], *together])
    steps: list[Step] = [{"create": one} for one in chain.from_iterable(groups)]
    if any(one["kind"] == "CustomResourceDefinition" for one in beside):
        steps.append({"wait": 30})  # the garbage collector's discovery period
    for _ in range(rng.randint(2, 6)):
        if not rng.randrange(_HASTY):
            steps[-1]["soon"] = rng.choice(_SOON)
        which = rng.randrange(10)
        if which < _OF_MAIN:
            steps.append(_change(head, draw(rng.choice(main["patch"]))))
        elif which < _OF_MAIN + _OF_OTHERS and beside:
            chosen = rng.choice(beside)
            changes = [_change(_head(chosen), draw(one)) for one in cast["changes"].get(chosen["kind"], ())]
            steps.append(rng.choice([*changes, {"delete": _head(chosen)}, {"create": chosen}]))
        else:
            step = draw(rng.choice(rng.choice(cast["steps"])))
            meant = {f"{name}OBJECT": head, f"{name}AGAIN": obj}
            steps.append({verb: meant.get(str(what), what) for verb, what in step.items()})
    return steps


def _head(obj: Obj) -> Obj:
    return {"apiVersion": obj["apiVersion"], "kind": obj["kind"], "metadata": {"name": obj["metadata"]["name"]}}


def _change(head: Obj, change: Obj) -> Step:
    """`change` has fields of the object, and perhaps a subresource."""
    where = {"subresource": change.pop("subresource")} if "subresource" in change else {}
    return {"patch": {**head, **change, "metadata": {**change.get("metadata", {}), **head["metadata"]}}, **where}


def _drawn(rng: random.Random, template: Any) -> Any:
    if isinstance(template, dict):
        if template.keys() == {"any"}:
            return _drawn(rng, rng.choice(template["any"]))
        parts = ((key, _drawn(rng, value)) for key, value in template.items())
        return {key: value for key, value in parts if value != _ABSENT}
    if isinstance(template, list):
        return [_drawn(rng, item) for item in template]
    if isinstance(template, str) and (found := _RANGE.fullmatch(template)):
        number = rng.randint(int(found[2]), int(found[3]))
        return f"{found[1]}{number}" if found[1] else number
    return template
