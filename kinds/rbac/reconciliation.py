"""Reconciles stored roles and bindings with their desired state, keeping what others have added."""

from collections.abc import Mapping
from typing import Any

from apimachinery import Obj
from kinds.rbac.rules import AccessRule, uncovered_rules

#: The annotation with which an object opts out, by `false`.
AUTOUPDATE = "rbac.authorization.kubernetes.io/autoupdate"


def compute_reconciled(existing: Obj, desired: Obj, remove_extra: bool = False) -> Obj | None:
    """Returns the stored role or binding with missing parts added; None if nothing changes or autoupdate is off.

    With `remove_extra`, permissions or subjects that `desired` lacks are removed.
    """
    metadata = existing["metadata"]
    existing_maps = {key: metadata.get(key) or {} for key in ("labels", "annotations")}
    if existing_maps["annotations"].get(AUTOUPDATE) == "false":
        return None
    before = {**existing, "metadata": {**metadata, **existing_maps}}
    merged_maps = {key: {**desired["metadata"].get(key, {}), **values} for key, values in existing_maps.items()}
    result = {**existing, "metadata": {**metadata, **merged_maps}}
    if remove_extra:
        parts = ("subjects",) if "roleRef" in desired else ("aggregationRule", "rules")
        if desired.get("aggregationRule") and existing.get("aggregationRule"):
            parts = ("aggregationRule",)  # from which the server makes the rules
        result |= {key: desired.get(key) for key in parts if (desired.get(key) or None) != (existing.get(key) or None)}
    elif "roleRef" in desired:
        subjects = existing.get("subjects") or []
        subject_keys = set(map(_subject_key, subjects))
        if added := [subject for subject in desired.get("subjects", ()) if _subject_key(subject) not in subject_keys]:
            result["subjects"] = [*subjects, *added]
    elif "aggregationRule" in desired:
        rule = existing.get("aggregationRule") or {}
        selectors = rule.get("clusterRoleSelectors") or []
        if added := [
            selector for selector in desired["aggregationRule"]["clusterRoleSelectors"] if selector not in selectors
        ]:
            result["aggregationRule"] = {**rule, "clusterRoleSelectors": [*selectors, *added]}
    elif existing.get("rules") != (rules := desired.get("rules") or []):
        existing_rules = [AccessRule.from_policy_rule(rule) for rule in existing.get("rules") or ()]
        if missing_rules := uncovered_rules(existing_rules, [AccessRule.from_policy_rule(rule) for rule in rules]):
            result["rules"] = [*(existing.get("rules") or ()), *(rule.to_policy_rule() for rule in missing_rules)]
    return None if result == before else result


def _subject_key(subject: Mapping[str, Any]) -> tuple[str, str, str]:
    return subject["kind"], subject.get("namespace") or "", subject["name"]


def binds_another_role(existing: Obj, desired: Obj) -> bool:
    if "roleRef" not in desired or (existing["metadata"].get("annotations") or {}).get(AUTOUPDATE) == "false":
        return False
    return any(existing["roleRef"].get(key) != desired["roleRef"][key] for key in ("kind", "name"))
