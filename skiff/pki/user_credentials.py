"""Issues, lists and revokes the kubeconfigs of `skiff kubeconfig --user`.

Each has its own certificate and group, and the role is bound to that group: two kubeconfigs of one user do not share
permissions. They are recorded in kube-system, where the administrator of a namespace cannot hide them.
"""

import hashlib
import secrets
import ssl

import msgspec

from apimachinery.names import dns1123_label
from component_base.clock import Clock
from component_base.pki import KeyPair, spki_hash
from contracts.revocations import ADMIN, KUBECONFIG_GROUP_PREFIX, SUPER_ADMIN, RevocationList
from kubeclient import certificate_files
from kubeclient.rest import RestClient
from skiff.errors import CommandError
from skiff.node.addons.bootstrap_manifests import KUBELET_CLIENT, MANAGED_BY
from skiff.node.config.settings import Layout
from skiff.pki import certificates, config_maps, file_transaction, revocation
from skiff.pki.config_maps import KUBECONFIGS
from skiff.pki.forced_deletion import force_delete

_RBAC = "rbac.authorization.k8s.io"
#: The limit of a certificate's common name (RFC 5280).
_MAX_NAME_BYTES = 64


class IssuedKubeconfig(msgspec.Struct, frozen=True, kw_only=True):
    id: str
    user: str
    role: str
    #: Empty: the role applies to the whole cluster.
    namespace: str
    #: Seconds since the epoch.
    expires: float
    fingerprint: str
    generation: int
    #: The public-key hash of the CA that signed it.
    issuer: str

    @property
    def group(self) -> str:
        """The group that identifies the certificate, and the name of its role binding."""
        return KUBECONFIG_GROUP_PREFIX + self.id

    def status(self, revoked: RevocationList, ca_bundle: bytes, now: float) -> str:
        if revoked.revokes_certificate(self.user, self.generation, self.group):
            return "Revoked"
        if self.issuer not in map(spki_hash, certificates.pem_blocks(ca_bundle)):
            return "CARotated"
        return "Expired" if now > self.expires else "Active"


def check_user(name: str) -> None:
    """Raises CommandError unless a person's certificate can have this name."""
    if not 0 < len(name.encode(errors="replace")) <= _MAX_NAME_BYTES or not name.isprintable() or name != name.strip():
        raise CommandError(f"--user: {name!r} is not a name of 1 to {_MAX_NAME_BYTES} printable characters")
    if name.startswith("system:") or name in (ADMIN, SUPER_ADMIN, KUBELET_CLIENT):
        raise CommandError(f"--user: {name} is reserved for the cluster itself; choose another name")


async def issue(
    client: RestClient, layout: Layout, user: str, role: str, namespace: str, ttl: float, clock: Clock
) -> tuple[IssuedKubeconfig, KeyPair]:
    """Issues a certificate valid for `ttl` seconds, and binds `role` to it. Raises CommandError, StatusError."""
    check_user(user)
    role_kind = await _role_kind(client, role, namespace)
    revoked = await revocation.synchronize(client, layout)
    identifier = secrets.token_hex(5)
    group = KUBECONFIG_GROUP_PREFIX + identifier
    with file_transaction.locked(layout):
        ca = certificates.load_ca(layout.pki, "ca", clock)
    pair = ca.issue(user, (group, *revoked.groups_for(user)), days=ttl / 86400)
    issued = IssuedKubeconfig(
        id=identifier,
        user=user,
        role=role,
        namespace=namespace,
        expires=certificate_files.expiry_time(pair.certificate),
        fingerprint=hashlib.sha256(ssl.PEM_cert_to_DER_cert(pair.certificate.decode())).hexdigest(),
        generation=revoked.generation(user),
        issuer=spki_hash(ca.certificate_pem),
    )
    expired = {entry.id: entry for entry in await records(client) if entry.expires < clock.now()}
    for entry in expired.values():
        await unbind(client, entry, clock)

    def record(data: dict[str, str]) -> dict[str, str]:
        retained = {key: value for key, value in data.items() if key not in expired}
        return retained | {identifier: msgspec.json.encode(issued).decode()}

    await config_maps.update(client, KUBECONFIGS, record)
    binding = {
        "metadata": {"name": group, "labels": {MANAGED_BY: "skiff"}, "annotations": {"skiff.dev/user": user}},
        "roleRef": {"apiGroup": _RBAC, "kind": role_kind, "name": role},
        "subjects": [{"apiGroup": _RBAC, "kind": "Group", "name": group}],
    }
    await client.create(_bindings(namespace), binding)
    return issued, pair


async def records(client: RestClient) -> list[IssuedKubeconfig]:
    """Returns the issued kubeconfigs, sorted by user. Expired ones are dropped when the next one is issued."""
    issued = []
    for key, value in (await config_maps.read(client, KUBECONFIGS)).items():
        try:
            issued.append(msgspec.json.decode(value, type=IssuedKubeconfig))
        except msgspec.MsgspecError as error:
            raise CommandError(f"ConfigMap kube-system/{KUBECONFIGS}: {key} is invalid ({error}); remove it") from error
    return sorted(issued, key=lambda entry: (entry.user, entry.expires))


async def unbind(client: RestClient, issued: IssuedKubeconfig, clock: Clock) -> None:
    """Deletes the RBAC binding that grants permissions to an issued user kubeconfig, once that kubeconfig is no longer
    valid.
    """
    await force_delete(client, f"{_bindings(issued.namespace)}/{issued.group}", clock)


async def _role_kind(client: RestClient, role: str, namespace: str) -> str:
    """Returns ClusterRole or, if only the namespace has a role of this name, Role."""
    if namespace and (dns1123_label(namespace) or await client.find(f"/api/v1/namespaces/{namespace}") is None):
        raise CommandError(f"--namespace: there is no namespace {namespace!r}; create it first")
    collections = {"ClusterRole": "clusterroles"}
    if namespace:
        collections["Role"] = f"namespaces/{namespace}/roles"
    for kind, collection in collections.items():
        roles = (await client.get(f"/apis/{_RBAC}/v1/{collection}"))["items"]
        if any(candidate["metadata"]["name"] == role for candidate in roles):
            return kind
    raise CommandError(f"--role: there is no {' or '.join(collections)} {role!r}; try view, edit or admin")


def _bindings(namespace: str) -> str:
    return f"/apis/{_RBAC}/v1/" + (f"namespaces/{namespace}/rolebindings" if namespace else "clusterrolebindings")
