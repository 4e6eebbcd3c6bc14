"""Permissions beyond the request's verb, checked once the apiserver knows what a request changes."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest

from apimachinery import Obj
from tests.integration.apiserver.test_access import RBAC
from tests.integration.components import caught_up

APPLY = {"content-type": "application/apply-patch+yaml"}
MERGE = {"content-type": "application/merge-patch+json"}


def grant(api: httpx.Client, user: str, *rules: tuple[str, str, str], namespace: str = "") -> dict[str, str]:
    """Grants a user rules (verbs, group, resources) in one namespace or everywhere. Returns the headers to act as this
    user.
    """
    place = f"{RBAC}/namespaces/{namespace}" if namespace else RBAC
    role, binding = ("roles", "rolebindings") if namespace else ("clusterroles", "clusterrolebindings")
    held = [{"verbs": verbs.split(), "apiGroups": [group], "resources": res.split()} for verbs, group, res in rules]
    kind = "Role" if namespace else "ClusterRole"
    reference = {"apiGroup": "rbac.authorization.k8s.io", "kind": kind, "name": user}
    subject = {"apiGroup": "rbac.authorization.k8s.io", "kind": "User", "name": user}
    assert api.post(f"{place}/{role}", json={"metadata": {"name": user}, "rules": held}).status_code == 201
    body = {"metadata": {"name": user}, "roleRef": reference, "subjects": [subject]}
    assert api.post(f"{place}/{binding}", json=body).status_code == 201
    caught_up(api)
    return {"impersonate-user": user}


@pytest.mark.parametrize(
    ("method", "group", "plural", "body"),
    [
        ("PATCH", "", "pods", {"kind": "Pod", "spec": {"containers": [{"name": "c", "image": "i"}]}}),
        ("PATCH", "", "configmaps", {"kind": "ConfigMap"}),
        ("PUT", "coordination.k8s.io", "leases", {"kind": "Lease"}),
        ("PUT", "", "services", {"kind": "Service", "spec": {"ports": [{"port": 80}]}}),
        ("PUT", "rbac.authorization.k8s.io", "roles", {"kind": "Role"}),
    ],
)
def test_update_permission_does_not_allow_create(
    api: httpx.Client, namespace: str, method: str, group: str, plural: str, body: Obj
) -> None:
    verb = "patch" if method == "PATCH" else "update"
    headers = grant(api, namespace, (verb, group, plural), namespace=namespace)
    version = f"{group}/v1" if group else "v1"
    path = f"/{'apis' if group else 'api'}/{version}/namespaces/{namespace}/{plural}/new"
    body = {"apiVersion": version, "metadata": {"name": "new"}, **body}
    media = APPLY if method == "PATCH" else {}
    for query in ("?fieldManager=me", "?fieldManager=me&dryRun=All"):
        rejected = api.request(method, path + query, json=body, headers=headers | media)
        assert (rejected.status_code, rejected.json()["message"]) == (
            403,
            f'{plural}{"." if group else ""}{group} "new" is forbidden: User "{namespace}" cannot create resource '
            f'"{plural}" in API group "{group}" in the namespace "{namespace}"',
        )
    assert api.get(path).status_code == 404
    created = api.request(method, f"{path}?fieldManager=me", json=body, headers=media)
    assert created.status_code == 201, created.text
    body["metadata"] = {
        "name": "new",
        "labels": {"a": "b"},
        "resourceVersion": created.json()["metadata"]["resourceVersion"],
    }
    changed = api.request(method, f"{path}?fieldManager=me", json=body, headers=headers | media)
    assert changed.status_code == 200, changed.text


def test_namespace_admin_cannot_escape_namespace(api: httpx.Client, namespace: str) -> None:
    """A user who may do everything in one namespace requests things below its path that need other permissions."""
    user = grant(api, namespace, ("*", "*", "*"), namespace=namespace)
    own = f"/api/v1/namespaces/{namespace}"
    assert api.get(own, headers=user).status_code == 200
    requested = [("GET", ""), ("GET", "?watch=1&timeoutSeconds=1"), ("POST", ""), ("DELETE", "")]
    requested += [(method, "/default") for method in ("GET", "PUT", "PATCH", "DELETE")]
    requested += [("GET", "/default/status"), ("PUT", "/default/finalize")]
    for method, rest in requested:
        body = {"metadata": {"name": "default"}} if method in ("POST", "PUT", "PATCH") else None
        response = api.request(method, f"{own}/namespaces{rest}", json=body, headers=user | MERGE if body else user)
        assert response.status_code == 404, (method, rest)
    assert api.get(f"/api/v1/watch/namespaces/{namespace}/namespaces?timeoutSeconds=1", headers=user).status_code == 404


@pytest.mark.slow
def test_concurrent_applies_create_object_once(api: httpx.Client, namespace: str) -> None:
    """Several requests at the same moment: one creates the object, the others find it."""
    path = f"/api/v1/namespaces/{namespace}/configmaps"

    def one(number: int) -> int:
        name = f"c{number // 8}"
        body = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": {f"k{number}": "v"}}
        return api.patch(f"{path}/{name}?fieldManager=m{number}", json=body, headers=APPLY).status_code

    with ThreadPoolExecutor(8) as several:
        codes = sorted(several.map(one, range(64)))
    assert codes == [200] * 56 + [201] * 8
    assert {len(item["data"]) for item in api.get(path).json()["items"] if item["metadata"]["name"][0] == "c"} == {8}


REGISTRATION = "/apis/admissionregistration.k8s.io/v1"
RULES = [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["endpoints"]}]
VALIDATING: Obj = {"validations": [{"expression": "true"}]}
MUTATION = {"patchType": "JSONPatch", "jsonPatch": {"expression": '[JSONPatch{op: "remove", path: "/x"}]'}}
MUTATING: Obj = {"mutations": [MUTATION], "reinvocationPolicy": "Never", "failurePolicy": "Fail"}


@pytest.mark.parametrize(("kind", "spec"), [("Validating", VALIDATING), ("Mutating", MUTATING)])
def test_policies_read_no_more_than_their_authors(api: httpx.Client, namespace: str, kind: str, spec: Obj) -> None:
    kinds = f"{kind.lower()}admissionpolicies", f"{kind.lower()}admissionpolicybindings"
    user = grant(api, namespace, ("create update patch", "admissionregistration.k8s.io", " ".join(kinds)))
    who = f"&{{{namespace}  [system:authenticated] map[]}}"
    policies, bindings = (f"{REGISTRATION}/{plural}" for plural in kinds)
    secrets = {"apiVersion": "v1", "kind": "Secret"}
    policy = {
        "metadata": {"name": namespace},
        "spec": {"matchConstraints": {"resourceRules": RULES}, "paramKind": secrets, **spec},
    }
    rejected = api.post(policies, json=policy, headers=user)
    assert (rejected.status_code, rejected.json()["message"]) == (
        422,
        f'{kind}AdmissionPolicy.admissionregistration.k8s.io "{namespace}" is invalid: spec.paramKind: Forbidden: user '
        f'{who} must have "get" permission on all objects of the referenced paramKind (kind=Secret, apiVersion=v1)',
    )
    assert api.post(policies, json=policy).status_code == 201
    renamed = api.patch(f"{policies}/{namespace}", json={"metadata": {"labels": {"a": "b"}}}, headers=user | MERGE)
    assert renamed.status_code == 200, "who leaves the paramKind as it is needs no right to it"
    reference = {"name": "s", "namespace": namespace, "parameterNotFoundAction": "Allow"}
    actions = {"validationActions": ["Deny"]} if kind == "Validating" else {}
    binding = {"metadata": {"name": namespace}, "spec": {"policyName": namespace, "paramRef": reference, **actions}}
    rejected = api.post(bindings, json=binding, headers=user)
    assert rejected.status_code == 422
    assert 'does not have "get" permission on the object referenced by paramRef' in rejected.json()["message"]
    grant(api, f"{namespace}-reader", ("get", "", "secrets"), namespace=namespace)
    subjects = [{"kind": "User", "apiGroup": "rbac.authorization.k8s.io", "name": namespace}]
    patched = api.patch(
        f"{RBAC}/namespaces/{namespace}/rolebindings/{namespace}-reader", json={"subjects": subjects}, headers=MERGE
    )
    assert patched.status_code == 200
    caught_up(api)
    assert api.post(bindings, json=binding, headers=user).status_code == 201


def test_resource_claim_status_has_granular_permissions(api: httpx.Client, namespace: str) -> None:
    claims = f"/apis/resource.k8s.io/v1/namespaces/{namespace}/resourceclaims"
    request = {"name": "gpu", "exactly": {"deviceClassName": "c"}}
    claim = {"metadata": {"name": "c"}, "spec": {"devices": {"requests": [request]}}}
    assert api.post(claims, json=claim).status_code == 201
    user = grant(api, namespace, ("get patch update", "resource.k8s.io", "resourceclaims resourceclaims/status"))
    device = {"driver": "d.example", "pool": "p", "device": "one"}
    term = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": ["n1"]}]}
    selector = {"nodeSelectorTerms": [term]}
    allocation = {"devices": {"results": [{**device, "request": "gpu"}]}, "nodeSelector": selector}
    patch = {"status": {"allocation": allocation}}
    rejected = api.patch(f"{claims}/c/status", json=patch, headers=user | MERGE)
    assert (rejected.status_code, rejected.json()["message"]) == (
        422,
        'ResourceClaim.resource.k8s.io "c" is invalid: status.allocation: Forbidden: changing status.allocation or '
        'status.reservedFor requires resource="resourceclaims/binding", verb="patch" permission: '
        f'resourceclaims.resource.k8s.io is forbidden: User "{namespace}" cannot patch resource '
        '"resourceclaims/binding" in API group "resource.k8s.io" at the cluster scope',
    )
    assert api.patch(f"{claims}/c/status", json=patch, headers=MERGE).status_code == 200
    state = {"status": {"devices": [{**device, "data": {"ip": "10.0.0.1"}}]}}
    rejected = api.patch(f"{claims}/c/status", json=state, headers=user | MERGE)
    assert rejected.status_code == 422
    assert 'verb="[arbitrary-node:patch]" permission' in rejected.json()["message"]
    driver = f"{namespace}-driver"
    grant(api, driver, ("get patch", "resource.k8s.io", "resourceclaims/status"))
    account = f"system:serviceaccount:{namespace}:driver"
    subjects = [{"kind": "ServiceAccount", "namespace": namespace, "name": "driver"}]
    api.patch(f"{RBAC}/clusterrolebindings/{driver}", json={"subjects": subjects}, headers=MERGE)
    rules = [
        {"verbs": ["get", "patch"], "apiGroups": ["resource.k8s.io"], "resources": ["resourceclaims/status"]},
        {
            "verbs": ["associated-node:patch"],
            "apiGroups": ["resource.k8s.io"],
            "resources": ["resourceclaims/driver"],
            "resourceNames": ["d.example"],
        },
    ]
    assert api.patch(f"{RBAC}/clusterroles/{driver}", json={"rules": rules}, headers=MERGE).status_code == 200
    caught_up(api)
    for node, code in (("n2", 422), ("n1", 200)):
        extra = {"impersonate-user": account, "impersonate-extra-authentication.kubernetes.io%2fnode-name": node}
        assert api.patch(f"{claims}/c/status", json=state, headers=extra | MERGE).status_code == code, node
    freed = api.patch(f"{claims}/c/status", json={"status": {"allocation": None}}, headers=MERGE)
    assert "devices" not in freed.json()["status"]
