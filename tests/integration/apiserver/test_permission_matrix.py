"""One table of requests, with all users that the apiserver allows to make them.

Each line has a verb, a namespace (`-` for the whole cluster), the resource, and after the colon the allowed users. The
requests are dry runs on a real apiserver with the roles of a new cluster. If you change a role, an identity or a check,
this test shows the effect.
"""

from __future__ import annotations

import base64
from collections.abc import Mapping
from typing import Any

import httpx
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from apimachinery import Obj
from apiserver.authz.roles.namespaces import CONTROLLER_ROLES
from controller_manager import entry
from kinds import resources
from skiff.node.addons import bootstrap_manifests
from tests.integration.apiserver.test_secondary_authorization import APPLY, MERGE, RULES, VALIDATING, grant
from tests.integration.components import caught_up

pytestmark = pytest.mark.slow
RBAC = "rbac.authorization.k8s.io"
NODES = ("system:nodes",)
PEOPLE: dict[str, tuple[str, tuple[str, ...]]] = {
    "anonymous": ("system:anonymous", ("system:unauthenticated",)),
    "account": ("system:serviceaccount:web:default", ()),  # the account of a pod that names no other
    "view": ("viewer", ()),
    "edit": ("editor", ()),
    "admin": ("administrator", ()),  # has the role in the namespace `web`, as the two users above
    "few": ("few", ()),  # may change pods and others in all namespaces, but only create admission policies
    "node": ("system:node:n1", NODES),
    "other-node": ("system:node:n2", NODES),
    "join-token": ("system:bootstrap:abcdef", ("system:bootstrappers", bootstrap_manifests.BOOTSTRAPPERS)),
    "node-agent": (f"{bootstrap_manifests.NODE_AGENT_PREFIX}n1", (bootstrap_manifests.NODE_AGENTS,)),  # kube-proxy
    "dns": (f"{bootstrap_manifests.NODE_DNS_PREFIX}n1", (bootstrap_manifests.NODE_DNS_GROUP,)),
    "scheduler": ("system:kube-scheduler", ()),
    "manager": ("system:kube-controller-manager", ()),
    "kubelet-client": (bootstrap_manifests.KUBELET_CLIENT, ()),  # the apiserver uses this identity for kubelets
}
FEW = (
    ("patch update", "", "pods services"),
    ("update", "coordination.k8s.io", "leases"),
    ("update", RBAC, "roles"),
    ("create update", "admissionregistration.k8s.io", "validatingadmissionpolicies"),
    ("patch", "resource.k8s.io", "resourceclaims/status"),
    ("get", "", "nodes/proxy"),
)
TABLE = """
get - /version : *
get - /healthz : *
get - /api : account view edit admin few node other-node join-token node-agent dns scheduler manager kubelet-client
get - /metrics : -
get - /revisions : -
get - /openid/v1/jwks : account
list web pods : view edit admin scheduler manager
list - pods : scheduler manager
get web pods/mine : view edit admin node scheduler
get web pods/mine/log : view edit admin
get web pods/mine/exec : edit admin
get web services/none/proxy/ : edit admin
get web secrets/used : edit admin node manager
get web secrets/unused : edit admin manager
list web secrets : edit admin manager
list - secrets : manager
list kube-system configmaps : manager
get kube-system configmaps/coredns-custom : node-agent dns manager
list - services : node other-node node-agent dns scheduler manager
list - endpointslices : node-agent dns manager
list - networkpolicies : node-agent manager
list - /apis/networking.skiff.dev/v1/podaddresses : node-agent manager
list - nodes : node-agent dns scheduler manager kubelet-client
get - nodes/n1 : node join-token node-agent dns scheduler kubelet-client
get - nodes/n1/proxy/ : few kubelet-client
get - nodes/n2/proxy/ : -
get kube-public configmaps/cluster-info : anonymous node other-node manager
get kube-system configmaps/extension-apiserver-authentication : scheduler manager
list - certificatesigningrequests : node other-node join-token manager
create - certificatesigningrequests : node join-token
list - clustertrustbundles : account node other-node manager
list - clusterroles : manager
create web pods : edit admin
apply web pods/new : edit admin
patch web pods/mine : edit admin few
patch web pods/mine/status : node scheduler
delete web pods/mine : edit admin node scheduler
create web pods/mine/eviction : edit admin node
create web pods/mine/binding : scheduler
create web serviceaccounts/default/token : edit admin manager
put web services/new : edit admin
put kube-node-lease leases/n1 : node
create kube-node-lease configmaps report : node
put kube-node-lease configmaps/health.n1 report : node
get kube-node-lease configmaps/health.n1 : manager
get kube-system configmaps/skiff-problems : manager
put web roles/new : admin
apply web configmaps/new : edit admin
create web endpoints : -
create web endpointslices : -
create kube-system endpointslices : -
create web resourcequotas : -
create web events : edit admin node other-node node-agent scheduler manager
create web rolebindings view : admin
create web rolebindings admin : admin
create web rolebindings cluster-admin : -
create - clusterrolebindings cluster-admin : -
create - namespaces : -
create - nodes : node
create - nodes ranged : -
patch - nodes/n1 ranged : -
patch - nodes/n1 : -
patch - nodes/n1/status : node
delete - nodes/n1 : -
create - subjectaccessreviews : node other-node scheduler manager
create - tokenreviews : node other-node scheduler manager
create - validatingadmissionpolicies : -
create - validatingadmissionpolicies plain : few
patch web resourceclaims/c/status : scheduler
"""
#: The same for the controllers' accounts in `kube-system`, with requests by which a user could take over the cluster.
CONTROLLERS = """
create web pods : daemon-set job persistent-volume-binder replicaset replication statefulset storage-version-migrator
list - secrets : generic-garbage-collector namespace resourcequota storage-version-migrator
create web serviceaccounts/default/token : storage-version-migrator
create kube-system endpointslices : endpointslice endpointslicemirroring storage-version-migrator
patch - nodes/n1 : generic-garbage-collector node storage-version-migrator ttl
put - certificatesigningrequests/new/approval : certificate
patch - clusterroles/view : clusterrole-aggregation
create - clusterrolebindings cluster-admin : -
patch web resourceclaims/c/status : generic-garbage-collector resource-claim storage-version-migrator
delete - namespaces/web : generic-garbage-collector namespace
"""


def pod(name: str, **spec: Any) -> Obj:
    return {"metadata": {"name": name}, "spec": {"containers": [{"name": "c", "image": "i"}], **spec}}


def signing_request(name: str, group: str) -> bytes:
    subject = x509.Name.from_rfc4514_string(f"O={group},CN={name}")
    key = ec.generate_private_key(ec.SECP256R1())
    created = x509.CertificateSigningRequestBuilder().subject_name(subject).sign(key, hashes.SHA256())
    return created.public_bytes(serialization.Encoding.PEM)


def bound(role: str) -> Obj:
    reference = {"apiGroup": RBAC, "kind": "ClusterRole", "name": role}
    return {"metadata": {"name": "new"}, "roleRef": reference, "subjects": []}


CLAIM = {
    "metadata": {"name": "c"},
    "spec": {"devices": {"requests": [{"name": "r", "exactly": {"deviceClassName": "c"}}]}},
}
ALLOCATION = {"allocation": {"devices": {"results": [{"driver": "d", "pool": "p", "device": "a", "request": "r"}]}}}
POLICY = {"matchConstraints": {"resourceRules": RULES}, **VALIDATING}
SECRETS = {"apiVersion": "v1", "kind": "Secret"}
#: The body to send, by the last word of a line's request.
BODIES: dict[str, Obj] = {
    "pods": pod("new"),
    "pods/new": pod("new"),
    "pods/mine": {"metadata": {"labels": {"a": "b"}}},
    "pods/mine/status": {"status": {"message": "hello"}},
    "pods/mine/eviction": {"metadata": {"name": "mine"}},
    "pods/mine/binding": {"metadata": {"name": "mine"}, "target": {"name": "n1"}},
    "nodes": {"metadata": {"name": "n1"}},
    "ranged": {"metadata": {"name": "n1"}, "spec": {"podCIDR": "10.0.0.0/24"}},  # proxies route the range to the node
    "nodes/n1": {"metadata": {"labels": {"node-role.kubernetes.io/x": ""}}},
    "nodes/n1/status": {"status": {"phase": "Running"}},
    "leases/n1": {"metadata": {"name": "n1"}, "spec": {"holderIdentity": "n1"}},
    "report": {"metadata": {"name": "health.n1"}},
    "services/new": {"metadata": {"name": "new"}, "spec": {"ports": [{"port": 80}]}},
    "endpointslices": {"metadata": {"name": "new"}, "addressType": "IPv4", "endpoints": []},
    "endpoints": {"metadata": {"name": "new"}},
    "serviceaccounts/default/token": {"spec": {}},
    "roles/new": {"metadata": {"name": "new"}},
    "view": bound("view"),
    "admin": bound("admin"),
    "cluster-admin": bound("cluster-admin"),
    "resourceclaims/c/status": {"status": ALLOCATION},
    "validatingadmissionpolicies": {"metadata": {"name": "new"}, "spec": POLICY | {"paramKind": SECRETS}},
    "plain": {"metadata": {"name": "new"}, "spec": POLICY},
    "clusterroles/view": {"metadata": {"labels": {"a": "b"}}},
    "certificatesigningrequests": {
        "metadata": {"name": "new"},
        "spec": {
            "signerName": "kubernetes.io/kube-apiserver-client-kubelet",
            "usages": ["digital signature", "client auth"],
            "request": base64.b64encode(signing_request("system:node:n1", "system:nodes")).decode(),
        },
    },
    "certificatesigningrequests/new/approval": {
        "metadata": {"name": "new"},
        "status": {"conditions": [{"type": "Approved", "status": "True", "reason": "x"}]},
    },
    "subjectaccessreviews": {"spec": {"user": "x", "nonResourceAttributes": {"verb": "get", "path": "/"}}},
    "tokenreviews": {"spec": {"token": "x"}},
    "events": {"metadata": {"name": "new"}, "involvedObject": {"namespace": "web"}},
    "configmaps/new": {"metadata": {"name": "new"}},
    "namespaces": {"metadata": {"name": "new"}},
    "resourcequotas": {"metadata": {"name": "new"}},
}
METHODS = {
    "get": "GET",
    "list": "GET",
    "create": "POST",
    "patch": "PATCH",
    "apply": "PATCH",
    "put": "PUT",
    "delete": "DELETE",
}


def request_of(line: str) -> tuple[str, str, Obj | None, Mapping[str, str]]:
    """The method, path, body and headers of a request."""
    verb, namespace, what, *shape = line.split()
    method = METHODS[verb]
    if what.startswith("/"):
        return method, what, None, {}
    info = next(resource for resource in resources.RESOURCES if resource.plural == what.partition("/")[0])
    place = f"/namespaces/{namespace}" if namespace != "-" else ""
    path = f"/{'apis' if info.group else 'api'}/{info.api_version}{place}/{what}"
    if method in ("GET", "DELETE"):
        return method, path if method == "GET" else f"{path}?dryRun=All", None, {}
    headers = {"patch": MERGE, "apply": APPLY}.get(verb, {})
    body = {"apiVersion": info.api_version, "kind": info.kind, **BODIES[shape[0] if shape else what]}
    if "/" in what.partition("/")[2]:
        del body["apiVersion"], body["kind"]
    return method, f"{path}?dryRun=All&fieldManager=test", body, headers


def may(api: httpx.Client, line: str, user: str, groups: tuple[str, ...]) -> bool:
    """Whether the request was authorised; other errors do not matter."""
    method, path, body, headers = request_of(line)
    acting = [("impersonate-user", user), *(("impersonate-group", group) for group in groups), *headers.items()]
    response = api.request(method, path, json=body, headers=acting)
    return response.status_code not in (401, 403) and not any(
        word in response.text for word in ("Forbidden", "address not allowed")
    )


@pytest.fixture(scope="module")
def cluster(server: Any) -> Any:
    """With the roles that `skiff up` adds, a namespace, two nodes and a pod on the first."""
    with server.http() as api:
        present = api.get(entry.ROLES).json()["items"]
        for path, body in (*bootstrap_manifests.load_section("nodes"), *entry.extra_rbac_objects(present, {})):
            assert api.post(path, json=body).status_code == 201, body
        core, web = "/api/v1", "/api/v1/namespaces/web"
        created: list[tuple[str, Obj]] = [
            (f"{core}/namespaces", {"metadata": {"name": "web"}}),
            (f"{web}/serviceaccounts", {"metadata": {"name": "default"}}),
            (f"{web}/secrets", {"metadata": {"name": "used"}}),
            (f"{web}/secrets", {"metadata": {"name": "unused"}}),
            (f"{core}/nodes", {"metadata": {"name": "n1"}}),
            (f"{core}/nodes", {"metadata": {"name": "n2"}}),
            (f"{web}/pods", pod("mine", nodeName="n1", volumes=[{"name": "v", "secret": {"secretName": "used"}}])),
            (f"{core}/namespaces/kube-public/configmaps", {"metadata": {"name": "cluster-info"}}),
            (f"{core}/namespaces/kube-node-lease/configmaps", BODIES["report"]),
            ("/apis/resource.k8s.io/v1/namespaces/web/resourceclaims", CLAIM),
            ("/apis/certificates.k8s.io/v1/certificatesigningrequests", BODIES["certificatesigningrequests"]),
        ]
        for path, body in created:
            response = api.post(path, json=body)
            assert response.status_code == 201, response.text
        for role, (user, _) in ((role, PEOPLE[role]) for role in ("view", "edit", "admin")):
            subjects = [{"kind": "User", "apiGroup": RBAC, "name": user}]
            binding = {**bound(role), "metadata": {"name": role}, "subjects": subjects}
            assert api.post(f"/apis/{RBAC}/v1/namespaces/web/rolebindings", json=binding).status_code == 201
        addresses = [{"type": "InternalIP", "address": "::ffff:127.0.0.1"}]
        response = api.patch(f"{core}/nodes/n2/status", json={"status": {"addresses": addresses}}, headers=MERGE)
        assert response.status_code == 200, response.text
        grant(api, "few", *FEW)
        caught_up(api)
        yield api


def table(api: httpx.Client, expected: str, people: Mapping[str, tuple[str, tuple[str, ...]]]) -> str:
    """The same lines with the users that the apiserver really allows, to compare with `expected`."""
    collected = []
    for line in expected.split("\n"):
        requested, colon, _ = line.partition(" : ")
        who = [name for name, (user, groups) in people.items() if may(api, requested, user, groups)] if colon else []
        collected.append(requested + colon + ("*" if len(who) == len(people) else " ".join(who) or "-" * bool(colon)))
    return "\n".join(collected)


def test_permission_matrix(cluster: httpx.Client) -> None:
    accounts = [role.name.removeprefix("system:controller:") for role in CONTROLLER_ROLES]
    controllers = {
        name.removesuffix("-controller"): (f"system:serviceaccount:kube-system:{name}", ()) for name in accounts
    }
    assert table(cluster, TABLE, PEOPLE) == TABLE
    assert table(cluster, CONTROLLERS, controllers) == CONTROLLERS
