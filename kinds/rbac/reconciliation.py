"""Reconciles stored roles and bindings with their desired state, keeping what others have added."""

from collections.abc import Mapping
from typing import Any

from apimachinery import Obj
from kinds.rbac.rules import AccessRule, missing

#: The annotation with which an object opts out, by `false`.
AUTOUPDATE = "rbac.authorization.kubernetes.io/autoupdate"


def merged(present: Obj, wanted: Obj, is_exact: bool = False) -> Obj | None:
    """Returns the stored role or binding with missing parts added; None if nothing changes or autoupdate is off.

    With `remove_extra`, permissions or subjects that `desired` lacks are removed.
    """
    metadata = present["metadata"]
    notes = {key: metadata.get(key) or {} for key in ("labels", "annotations")}
    if notes["annotations"].get(AUTOUPDATE) == "false":
        return None
    before = {**present, "metadata": {**metadata, **notes}}
    every = {key: {**wanted["metadata"].get(key, {}), **values} for key, values in notes.items()}
    result = {**present, "metadata": {**metadata, **every}}
    if is_exact:
        parts = ("subjects",) if "roleRef" in wanted else ("aggregationRule", "rules")
        if wanted.get("aggregationRule") and present.get("aggregationRule"):
            parts = ("aggregationRule",)  # from which the server makes the rules
        result |= {key: wanted.get(key) for key in parts if (wanted.get(key) or None) != (present.get(key) or None)}
    elif "roleRef" in wanted:
        subjects = present.get("subjects") or []
        known = set(map(_subject_key, subjects))
        if added := [one for one in wanted.get("subjects", ()) if _subject_key(one) not in known]:
            result["subjects"] = [*subjects, *added]
    elif "aggregationRule" in wanted:
        rule = present.get("aggregationRule") or {}
        selectors = rule.get("clusterRoleSelectors") or []
        if added := [one for one in wanted["aggregationRule"]["clusterRoleSelectors"] if one not in selectors]:
            result["aggregationRule"] = {**rule, "clusterRoleSelectors": [*selectors, *added]}
    elif present.get("rules") != (rules := wanted.get("rules") or []):
        held = [AccessRule.of(rule) for rule in present.get("rules") or ()]
        if lacking := missing(held, [AccessRule.of(rule) for rule in rules]):
            result["rules"] = [*(present.get("rules") or ()), *(rule.as_object() for rule in lacking)]
    return None if result == before else result


def _subject_key(subject: Mapping[str, Any]) -> tuple[str, str, str]:
    return subject["kind"], subject.get("namespace") or "", subject["name"]


def binds_another_role(present: Obj, wanted: Obj) -> bool:
    if "roleRef" not in wanted or (present["metadata"].get("annotations") or {}).get(AUTOUPDATE) == "false":
        return False
    return any(present["roleRef"].get(key) != wanted["roleRef"][key] for key in ("kind", "name"))
