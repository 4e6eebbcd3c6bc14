"""Roles and bindings that are brought to what files say, exactly."""

from apimachinery import Obj
from kinds.rbac.reconciliation import compute_reconciled

PODS = {"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]}
STAFF = {"clusterRoleSelectors": [{"matchLabels": {"for": "staff"}}]}


def _exact(present: Obj, wanted: Obj) -> Obj | None:
    after = compute_reconciled({"metadata": {}, **present}, {"metadata": {}, **wanted}, remove_extra=True)
    return after and {key: value for key, value in after.items() if key != "metadata" and value}


def test_a_role_keeps_the_rules_that_the_server_gathered() -> None:
    gathered = {"aggregationRule": STAFF, "rules": [PODS]}
    assert _exact(gathered, {"aggregationRule": STAFF, "rules": []}) is None
    other: Obj = {"clusterRoleSelectors": []}
    assert _exact(gathered, {"aggregationRule": other, "rules": []}) == {"aggregationRule": other, "rules": [PODS]}


def test_entries_missing_from_files_are_removed() -> None:
    assert _exact({"aggregationRule": STAFF, "rules": [PODS, PODS]}, {"rules": [PODS]}) == {"rules": [PODS]}
    role = {"roleRef": {"kind": "Role", "name": "r"}}
    assert _exact({**role, "subjects": [{"kind": "User", "name": "ann"}]}, role) == role
