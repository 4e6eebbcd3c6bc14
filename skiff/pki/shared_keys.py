"""What an additional control-plane node needs: the CA keys, the keys that sign tokens and encrypt Secrets, and the
addresses of the datastore.

`skiff token create --control-plane` encrypts them and stores them in the cluster as a Secret. It prints the key that
opens them, and a token: only this token may read the Secret. When the token expires, its own Secret is deleted, and the
garbage collector deletes this one with it. kubeadm's `--certificate-key` works in the same way.
"""

import base64
import os
import re
from collections.abc import Mapping
from typing import Any

import msgspec
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from apimachinery import Obj
from contracts.bootstrap_tokens import PREFIX as TOKEN_PREFIX
from skiff.errors import CommandError
from skiff.node.addons.bootstrap_manifests import LABELS
from skiff.node.config.settings import EXTERNAL_ETCD_FILES, Layout
from skiff.pki import (
    bootstrap_tokens,
    ca_rotation,
    certificates,
    encryption,
    file_transaction,
    incarnation,
    revocation,
    rotation_record,
)

DEFAULT_TTL = "2h"
#: Below `pki`. Everything else there is issued by these, on each control-plane node for itself.
FILES = (
    *(
        f"{name}.{extension}"
        for name in ("ca", "kubelet-ca", "front-proxy-ca", "etcd/ca")
        for extension in ("crt", "key")
    ),
    "sa.key",
    "sa.pub",
    encryption.FILE,
)
#: Shared if they exist.
OPTIONAL_FILES = (
    *EXTERNAL_ETCD_FILES,
    encryption.INDEPENDENT,
    revocation.FILE,
    certificates.CROSS_CERTIFICATES,
    certificates.CA_ENDORSEMENT,
    ca_rotation.RETIRED,
    *incarnation.FILES,
)
PREFIX, KEY = "control-plane-keys-", "sealed"
NONCE_BYTES = 12
_KEY = re.compile(r"[0-9a-f]{64}")


class SharedKeys(msgspec.Struct, frozen=True, kw_only=True):
    """The keys and settings that a joining control-plane node needs from the cluster.

    `files` maps the names of the CA, token signing and encryption key files to their contents.
    """

    files: Mapping[str, str]
    apiserver_port: int
    etcd_servers: tuple[str, ...] = ()  # an external etcd; empty: each control-plane node runs a member
    members: tuple[str, ...] = ()  # client URLs of the built-in datastore's members

    def __repr__(self) -> str:
        return f"SharedKeys({', '.join(self.files)})"


def read_files(layout: Layout) -> dict[str, str]:
    """Returns the contents, by name, of the key and certificate files that all control-plane nodes share.

    Raises CommandError if a required one is missing.
    """
    optional = [name for name in OPTIONAL_FILES if (layout.pki / name).exists()]
    try:
        return {name: (layout.pki / name).read_text() for name in (*FILES, *optional)}
    except OSError as error:
        raise CommandError(f"{error.filename} cannot be read: {error.strerror}; `skiff up` creates it") from error


def write_files(layout: Layout, keys: SharedKeys) -> None:
    """Writes the cluster's shared keys to a joining control-plane node's PKI directory, and discards any key rotation
    state from an earlier membership.
    """
    files = {layout.pki / name: keys.files[name].encode() for name in (*FILES, *OPTIONAL_FILES) if name in keys.files}
    with file_transaction.locked(layout):
        # The node may come from another incarnation, and may know of revocations that a restored cluster does not.
        stale = (layout.pki / name for name in (*incarnation.FILES, certificates.CROSS_CERTIFICATES))
        files = {path: b"" for path in stale if path.exists()} | files
        if shared := files.get(layout.pki / revocation.FILE):
            files[layout.pki / revocation.FILE] = revocation.with_local_entries(shared, layout)
        file_transaction.commit(layout, files)
        (layout.pki / rotation_record.STATE_FILE).unlink(missing_ok=True)


def generate_key() -> str:
    """Generates a key of 256 bits, as 64 hex digits."""
    return os.urandom(32).hex()


def seal(keys: SharedKeys, key: str, token_id: str) -> bytes:
    """Encrypts the keys with AES-256-GCM, bound to the token."""
    nonce = os.urandom(NONCE_BYTES)
    return nonce + AESGCM(bytes.fromhex(key)).encrypt(nonce, msgspec.json.encode(keys), token_id.encode())


def check_key(key: str) -> None:
    if not _KEY.fullmatch(key):
        raise CommandError("--certificate-key: not 64 hex digits; `skiff token create --control-plane` prints one")


def unseal(secret: Mapping[str, Any], key: str, token_id: str) -> SharedKeys:
    """Decrypts the keys in a Secret. Raises CommandError."""
    try:
        sealed = base64.b64decode(secret["data"][KEY], validate=True)
        plain = AESGCM(bytes.fromhex(key)).decrypt(sealed[:NONCE_BYTES], sealed[NONCE_BYTES:], token_id.encode())
        keys = msgspec.json.decode(plain, type=SharedKeys)
    except InvalidTag:
        raise CommandError("--certificate-key: cannot decrypt the keys stored with this token") from None
    except (KeyError, ValueError, msgspec.MsgspecError) as error:
        raise CommandError(f"Secret {PREFIX}{token_id} contains no control-plane keys: {error}") from error
    if missing := [name for name in FILES if name not in keys.files]:
        raise CommandError(f"the stored keys lack {missing[0]}; `skiff token create --control-plane` uploads them")
    return keys


def objects(sealed: bytes, token_id: str, token_uid: str) -> list[tuple[str, Obj]]:
    """Returns (collection path, object) for the Secret, and for permission to read it for the token's user alone."""
    rbac = "rbac.authorization.k8s.io"
    name = PREFIX + token_id
    owner = {"apiVersion": "v1", "kind": "Secret", "name": TOKEN_PREFIX + token_id, "uid": token_uid}
    metadata = {"name": name, "namespace": "kube-system", "labels": LABELS, "ownerReferences": [owner]}
    rule = {"apiGroups": [""], "resources": ["secrets"], "resourceNames": [name], "verbs": ["get"]}
    user = {"kind": "User", "name": f"system:bootstrap:{token_id}", "apiGroup": rbac}
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "type": "Opaque"}
    role = {"apiVersion": f"{rbac}/v1", "kind": "Role", "metadata": metadata, "rules": [rule]}
    binding = {
        "apiVersion": f"{rbac}/v1",
        "kind": "RoleBinding",
        "metadata": metadata,
        "roleRef": {"apiGroup": rbac, "kind": "Role", "name": name},
        "subjects": [user],
    }
    collection = f"/apis/{rbac}/v1/namespaces/kube-system"
    return [
        (bootstrap_tokens.SECRETS, secret | {"data": {KEY: base64.b64encode(sealed).decode()}}),
        (f"{collection}/roles", role),
        (f"{collection}/rolebindings", binding),
    ]
