"""Accounts of controllers may patch what upstream's role lets them update; few have further permissions."""

from __future__ import annotations

from apimachinery import Obj
from apiserver.authz.roles.namespaces import CONTROLLER_ROLES, NAMESPACE_ROLES
from controller_manager.catalog import CONTROLLER_DESCRIPTORS
from controller_manager.entry import EXTRA_PERMISSIONS, extra_rbac_objects

UPSTREAM = [role.as_object() for role in CONTROLLER_ROLES]


def rules_of(account: str, present: list[Obj]) -> list[Obj]:
    name = f"skiff:controller:{account}"
    return next(
        (
            body["rules"]
            for _, body in extra_rbac_objects(present, {})
            if body.get("rules") and body["metadata"]["name"] == name
        ),
        [],
    )


def test_every_controller_has_permissions() -> None:
    roles = (*CONTROLLER_ROLES, *NAMESPACE_ROLES)
    granted = {role.name.removeprefix("system:controller:") for role in roles} | EXTRA_PERMISSIONS.keys()
    accounts = {entry.service_account or name for name, entry in CONTROLLER_DESCRIPTORS.items()}
    assert accounts - granted == set()


def test_update_implies_patch() -> None:
    rules = [
        {"apiGroups": ["apps"], "resources": ["replicasets", "replicasets/finalizers"], "verbs": ["get", "update"]},
        {"apiGroups": [""], "resources": ["pods"], "verbs": ["patch", "update"]},
        {"apiGroups": [""], "resources": ["nodes"], "verbs": ["get", "list"]},
        {"apiGroups": ["apps"], "resources": ["replicasets/finalizers"], "verbs": ["update"]},
    ]
    role = {"metadata": {"name": "system:controller:replicaset-controller"}, "rules": rules}
    other = {"metadata": {"name": "edit"}, "rules": rules}
    expected = [{"apiGroups": ["apps"], "resources": ["replicasets"], "verbs": ["patch"]}]
    assert rules_of("replicaset-controller", [role, other]) == expected
    assert rules_of("edit", [role, other]) == []


def test_additional_controller_permissions() -> None:
    assert {"apiGroups": [""], "resources": ["nodes"], "verbs": ["get"]} in rules_of("certificate-controller", UPSTREAM)
    assert rules_of("load-balancer-controller", UPSTREAM)[0]["verbs"] == ["create"]


def test_joins_are_approved_after_an_earlier_version_has_reset_its_roles() -> None:
    objects = [body for _, body in extra_rbac_objects(UPSTREAM, {})]
    bound = {
        body["roleRef"]["name"]
        for body in objects
        if body["kind"] == "ClusterRoleBinding" and body["subjects"][0]["name"] == "certificate-controller"
    }
    bound.remove("skiff:controller:certificate-controller")
    rules = [rule for body in objects if body["metadata"]["name"] in bound for rule in body.get("rules", ())]
    assert {"apiGroups": ["storage.skiff.dev"], "resources": ["backupmanifests"], "verbs": ["list"]} in rules
