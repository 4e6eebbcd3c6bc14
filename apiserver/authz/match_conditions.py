"""The `matchConditions` of an authorization webhook, which decide whether it is called for a request. Pure."""

from collections.abc import Sequence
from functools import lru_cache
from typing import Any

from apimachinery import Obj
from apimachinery.cel import types
from apimachinery.cel.environment import MATCH_CONDITIONS_BUDGET, Budget, Environment
from apimachinery.cel.errors import CelCompileError, CelError
from apimachinery.cel.types import ObjectTypes, Type
from apimachinery.fields import aggregate
from apiserver.interfaces import RESOURCE_FIELDS

_REQUEST = types.struct("kubernetes.SubjectAccessReviewSpec")


@lru_cache(maxsize=1)
def _environment() -> Environment:
    string = types.STRING
    string_list = types.list_of(types.STRING)
    resource = types.struct("kubernetes.ResourceAttributes")
    path = types.struct("kubernetes.NonResourceAttributes")
    fields, labels = (types.struct(f"kubernetes.{name}SelectorAttributes") for name in ("Field", "Label"))
    requirement = types.struct("kubernetes.SelectorRequirement")
    selector: dict[str, Type] = {"rawSelector": string, "requirements": types.list_of(requirement)}
    structs: dict[str, dict[str, Type]] = {
        _REQUEST.name: {
            "resourceAttributes": resource,
            "nonResourceAttributes": path,
            "user": string,
            "groups": string_list,
            "extra": types.map_of(string, string_list),
            "uid": string,
        },
        resource.name: {**dict.fromkeys(RESOURCE_FIELDS, string), "fieldSelector": fields, "labelSelector": labels},
        path.name: {"path": string, "verb": string},
        fields.name: selector,
        labels.name: selector,
        requirement.name: {"key": string, "operator": string, "values": string_list},
    }
    object_types = {name: types.fields(**members) for name, members in structs.items()}
    return Environment({"request": _REQUEST}, ObjectTypes(object_types))


class WebhookMatchConditions:
    def __init__(self, expressions: Sequence[str]) -> None:
        """Compiles the expressions. Raises ValueError if one is invalid or not boolean."""
        try:
            self._programs = [_environment().compile(text) for text in expressions]
        except CelCompileError as error:
            raise ValueError(f"compilation failed: {error}") from None
        for program in self._programs:
            if program.type != types.BOOL:
                raise ValueError(f"{program.text!r} must evaluate to bool but got {program.type}")

    def match(self, spec: Obj) -> bool:
        """Returns whether all conditions are true for a v1 SubjectAccessReview spec.

        Raises ValueError for an evaluation error, unless another condition is false.
        """
        failures = []
        budget = Budget(MATCH_CONDITIONS_BUDGET)
        # Absent fields are empty, so that expressions can use them.
        request: dict[str, Any] = {"user": "", "groups": [], "uid": "", "extra": {}, **spec}
        if (attributes := spec.get("resourceAttributes")) is not None:
            request["resourceAttributes"] = dict.fromkeys(RESOURCE_FIELDS, "") | attributes
        variables = {"request": request}
        for program in self._programs:
            try:
                if program.run(variables, budget) is False:
                    return False
            except CelError as error:
                failures.append(f"cel evaluation error: expression '{program.text}' resulted in error: {error}")
        if failures:
            raise ValueError(aggregate(failures))
        return True
