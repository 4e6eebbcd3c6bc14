"""The node authorizer says why it does not allow a request."""

import pytest

from apiserver.authz.node_reasons import denial_reason
from apiserver.interfaces import AuthorizationAttributes, User


@pytest.mark.parametrize(
    ("verb", "group", "resource", "name", "reason"),
    [
        ("delete", "", "secrets", "s", "can only read resources of this type"),
        ("list", "", "secrets", "", "No Object name found"),
        ("get", "", "secrets", "s", "no relationship found between node 'n' and this object"),
        ("list", "", "pods", "", "can only list/watch pods with spec.nodeName field selector"),
        ("get", "", "nodes", "m", "node 'n' cannot read 'm', only its own Node object"),
        (
            "get",
            "coordination.k8s.io",
            "leases",
            "n",
            'can only access leases in the "kube-node-lease" system namespace',
        ),
        ("get", "apps", "deployments", "d", ""),
    ],
)
def test_reasons(verb: str, group: str, resource: str, name: str, reason: str) -> None:
    request = AuthorizationAttributes(
        User("system:node:n"), verb, group=group, resource=resource, namespace="web", name=name
    )
    assert denial_reason("n", request) == reason
