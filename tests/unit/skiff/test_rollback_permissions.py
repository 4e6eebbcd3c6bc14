"""A rollback gives nobody back an access that was withdrawn."""

import pytest

from skiff.backup.namespace_restore_plan import SavedObject
from skiff.rollback.object_plan import Action, plan


@pytest.mark.parametrize(
    ("resource", "secret_type", "action"),
    [
        ("secrets", "kubernetes.io/service-account-token", Action.KEEP),
        ("referencegrants.gateway.networking.k8s.io", "", Action.KEEP),
        ("secrets", "Opaque", Action.CREATE),
    ],
)
def test_a_deleted_grant_stays_deleted(resource: str, secret_type: str, action: Action) -> None:
    namespace = SavedObject("namespaces", {"metadata": {"name": "shop"}})
    deleted = SavedObject(resource, {"metadata": {"name": "ci", "namespace": "shop"}, "type": secret_type})
    assert [step.action for step in plan([namespace, deleted], [], lambda _: False)] == [action]
