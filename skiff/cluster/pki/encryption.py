"""The file that tells apiservers with which key they encrypt Secrets in the store.

Its first key comes from that of the cluster's authority, which every master has, so masters agree on it. Once the file
is there, only people change it.
"""

import base64
from itertools import count
from pathlib import Path

import yaml
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, load_pem_private_key

from component_base.pki import write_private
from skiff.cluster.config.settings import ENCRYPTION, ClusterSettings, Layout, SettingsError, load

#: Below `pki`.
FILE = ENCRYPTION
#: With it, an apiserver has another file.
FLAG = "apiserver.encryption-provider-config"
_HEAD = """\
# Secrets are encrypted with the first key and decrypted with each of them; `identity` reads those that were stored
# before. Masters share this file: change it on all of them. They read it again within a minute.
"""


def ensure(pki: Path) -> bool:
    """Returns whether the file was missing."""
    if (pki / FILE).exists():
        return False
    authority = load_pem_private_key((pki / "ca.key").read_bytes(), None)
    seed = authority.private_bytes(Encoding.DER, PrivateFormat.PKCS8, NoEncryption())
    key = HKDF(SHA256(), 32, None, b"skiff: Secrets in the store").derive(seed)
    aesgcm = {"keys": [{"name": "key1", "secret": base64.b64encode(key).decode()}]}
    found = {
        "apiVersion": "apiserver.config.k8s.io/v1",
        "kind": "EncryptionConfiguration",
        "resources": [{"resources": ["secrets"], "providers": [{"aesgcm": aesgcm}, {"identity": {}}]}],
    }
    write_private(pki / FILE, (_HEAD + yaml.safe_dump(found, sort_keys=False)).encode())
    return True


def take_over(layout: Layout, wanted: ClusterSettings) -> None:
    """If a file of the user's own is not named any more, its keys go on being the cluster's: it has encrypted Secrets.

    The earlier files stay beside it: each may have keys of other Secrets. Raises SettingsError.
    """
    before = load(layout.settings)
    named = before.extra_config.get(FLAG) if before is not None else None
    if named is None or FLAG in wanted.extra_config:
        return
    file = layout.pki / FILE
    try:
        keys = Path(named).read_bytes()
    except OSError as error:
        text = f"the keys in {named} are to go to {file}, but cannot be read: {error.strerror}"
        raise SettingsError(f"--extra-config: {text}; put the file back, or name another with them") from None
    if file.exists() and (old := file.read_bytes()) != keys:
        beside = (file.with_suffix(f".earlier-{number}") for number in count(1))
        write_private(next(one for one in beside if not one.exists()), old)
    write_private(file, keys)
