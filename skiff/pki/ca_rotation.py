"""The keys and certificates of a CA rotation, and the files of a node in each phase.

A `.crt` file of a CA is a bundle. Its first certificate belongs to the `.key` file; all are trusted. The same holds for
`sa.pub` and `sa.key`. A rotation takes each bundle through [old], [old, new], [new, old] and [new].
"""

import secrets
from collections.abc import Mapping
from pathlib import Path

import msgspec

from component_base import jwt
from component_base.clock import Clock
from component_base.pki import CA_DAYS, CertificateAuthority, days_until_expiry, generate_signing_key_pair, spki_hash
from component_base.processes import read_text_or_empty
from skiff.errors import CommandError
from skiff.node.config.settings import INHERITED_CAS, INHERITED_TOKEN_KEYS, ClusterSettings, Layout
from skiff.pki import certificates, encryption, file_transaction
from skiff.pki.certificates import CAS, CROSS_CERTIFICATES, pem_blocks
from skiff.pki.rotation_record import RotationPhase

#: Below `pki`: the public-key hashes of replaced CAs and the IDs of replaced ServiceAccount keys.
RETIRED = "retired.json"
#: Below `pki`: the public-key hash of a cluster CA that had expired, and with it the certificates of all workers.
EXTENDED = "ca.extended"
#: Below `pki`: exists from the extension of an expired CA until the node has started with it.
RESTART_NEEDED = "ca.restart-needed"
#: For how long an expired CA becomes valid again. More than RENEW_DAYS, or every start would reissue all certificates.
EXTENSION_DAYS = 90
#: A process that has read the CA once keeps working through this many rotations.
MAX_CROSS_CERTIFICATES = 3


def generate(settings: ClusterSettings, layout: Layout, clock: Clock) -> dict[str, bytes]:
    """Returns new CAs and a new ServiceAccount key, by file name below `pki`. Writes nothing."""
    keys: dict[str, bytes] = {}
    keys["sa.key"], keys["sa.pub"] = generate_signing_key_pair()
    for name, common_name in CAS.items():
        if name == "etcd/ca" and settings.etcd_servers:
            continue  # an external etcd may trust it, and only its owner can change that
        # Clients look issuers up by name, so two CAs in one bundle need different names.
        new = CertificateAuthority.create(f"{common_name}@{int(clock.now())}-{secrets.token_hex(3)}", clock=clock)
        keys[f"{name}.crt"], keys[f"{name}.key"] = new.certificate_pem, new.key_pair().key
        if name == "ca":
            cross = certificates.load_ca(layout.pki, name, clock).sign_ca(new.certificate, CA_DAYS)
            chain = [cross, *certificates.cross_certificates(layout.pki, clock)]
            keys[CROSS_CERTIFICATES] = b"".join(chain[:MAX_CROSS_CERTIFICATES])
    replaced = load_retired_key_ids(layout) | {key.key_id for key in jwt.load_public_keys(layout.pki / "sa.pub")}
    if read_text_or_empty(layout.pki / INHERITED_TOKEN_KEYS):
        replaced.update(key.key_id for key in jwt.load_public_keys(layout.pki / INHERITED_TOKEN_KEYS))
    for name in keys:
        if name.endswith(".crt"):
            replaced.update(map(spki_hash, pem_blocks((layout.pki / name).read_bytes())))
    if (layout.pki / certificates.CA_ENDORSEMENT).exists():
        keys[certificates.CA_ENDORSEMENT] = b""  # it names the old CA
    return keys | {RETIRED: msgspec.json.encode(sorted(replaced)), encryption.INDEPENDENT: b""}


def ca_bundle_for_phase(current: bytes, new: bytes, phase: RotationPhase) -> bytes:
    """Returns the PEM trust bundle for a phase of a CA rotation, given the `current` bundle and the `new` certificate
    or public key.

    In TRUST, the new entry follows the old ones. After that it comes first, and in RETIRE it is the only one.
    """
    old = b"".join(block for block in pem_blocks(current) if block != new)
    if phase is RotationPhase.TRUST:
        return old + new
    return new if phase is RotationPhase.RETIRE else new + old


def control_plane_files(layout: Layout, keys: Mapping[str, bytes], phase: RotationPhase) -> dict[Path, bytes]:
    """Returns the files that a control-plane node writes in `phase`. `keys` is the result of `generate`."""
    files = {}
    for name, content in keys.items():
        path = layout.pki / name
        if path.suffix in (".crt", ".pub"):
            files[path] = ca_bundle_for_phase(path.read_bytes(), content, phase)
        elif phase is not RotationPhase.TRUST:
            files[path] = content
    if phase is RotationPhase.RETIRE:
        files |= {path: b"" for name in (INHERITED_CAS, INHERITED_TOKEN_KEYS) if (path := layout.pki / name).exists()}
    return files


def load_retired_key_ids(layout: Layout) -> set[str]:
    """Returns the identifiers of the keys that earlier CA rotations have retired.

    Raises CommandError if the file that lists them is corrupt.
    """
    try:
        return msgspec.json.decode((layout.pki / RETIRED).read_bytes(), type=set[str])
    except FileNotFoundError:
        return set()
    except msgspec.MsgspecError as error:
        raise CommandError(f"{layout.pki / RETIRED} is corrupt; restore it from a backup, or delete it") from error


def extend_expired_cas(layout: Layout, clock: Clock) -> list[str]:
    """Signs each expired CA certificate again with its own key, and returns the names of these CAs.

    Name and key stay the same, so control-plane nodes that do this independently trust each other again. The cluster
    can then start, and rotate as usual.
    """
    files = {}
    names = []
    with file_transaction.locked(layout):
        for name in CAS:
            ca = certificates.load_ca(layout.pki, name, clock)
            path = layout.pki / f"{name}.crt"
            if days_until_expiry(ca.certificate_pem, clock.now()) > 0:
                continue
            names.append(name)
            files[path] = b"".join([ca.sign_ca(ca.certificate, EXTENSION_DAYS), *pem_blocks(path.read_bytes())[1:]])
            if name == "ca":
                files[layout.pki / EXTENDED] = spki_hash(ca.certificate_pem).encode()
        if files:
            file_transaction.commit(layout, files | {layout.pki / RESTART_NEEDED: b""})
    return names


def was_ca_extended(layout: Layout) -> bool:
    """Returns whether the current cluster CA certificate had expired and was re-signed with its own key to extend its
    validity.
    """
    marker = layout.pki / EXTENDED
    return marker.exists() and marker.read_text() == spki_hash((layout.pki / "ca.crt").read_bytes())
