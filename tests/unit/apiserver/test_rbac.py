"""A cached RBAC decision applies only to the same request by the same identity."""

from typing import Any
from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from apiserver.authz.rbac import RbacAuthorizer, RbacIndex
from apiserver.interfaces import AccessDecision, AuthorizationAttributes, User

RULE = {"verbs": ["get"], "apiGroups": [""], "resources": ["pods"], "resourceNames": ["web"]}
REQUEST = AuthorizationAttributes(User("ann", ("team",)), "get", resource="pods", namespace="shop", name="web")


@pytest.mark.parametrize(
    ("subject", "change"),
    [
        ("Group/team", {"user": User("ann")}),
        ("User/ann", {"user": User("bob", ("team",))}),
        *(
            ("User/ann", {field: "other"})
            for field in ("verb", "group", "resource", "subresource", "namespace", "name")
        ),
    ],
)
async def test_a_similar_request_is_not_allowed_from_the_cache(subject: str, change: dict[str, Any]) -> None:
    objects = Mock()
    authorizer = RbacAuthorizer(RbacIndex(objects))
    handlers = {call.args[0].kind: call.args[1] for call in objects.on_change.call_args_list}
    metadata = {"name": "reader", "namespace": "shop"}
    kind, name = subject.split("/")
    subjects = [{"kind": kind, "name": name}]
    binding = {"metadata": metadata, "roleRef": {"kind": "Role", "name": "reader"}, "subjects": subjects}
    handlers["Role"](None, {"metadata": metadata, "rules": [RULE]})
    handlers["RoleBinding"](None, binding)
    assert (await authorizer.authorize(REQUEST))[0] == AccessDecision.ALLOW
    assert (await authorizer.authorize(replace(REQUEST, **change)))[0] == AccessDecision.NO_OPINION
    handlers["RoleBinding"](binding, None)
    assert (await authorizer.authorize(REQUEST))[0] == AccessDecision.NO_OPINION
