"""What the nodes exchange through the API during a key rotation, and the order of its steps.

The command publishes a `Rotation`; each node that it names applies the phase and publishes a `Progress`. The command
has no state of its own, so it can be resumed on any control-plane node.

Messages of control-plane nodes are signed with the cluster CA's key: permission to write ConfigMaps is not enough to
install a CA. New private keys are encrypted to a key pair that each control-plane node creates for this one rotation,
so neither the old keys nor a copy of the datastore reveal them.
"""

import math
from collections.abc import Mapping
from enum import IntEnum
from typing import Literal, TypeVar

import msgspec
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from component_base import jwt
from skiff.errors import CommandError
from skiff.node.config.settings import Layout

T = TypeVar("T")
Kind = Literal["ca", "encryption-key"]

#: The annotation of its Node in which a worker reports its `Progress`.
ANNOTATION = "skiff.dev/key-rotation"
#: Below `pki`: this node's `NodeRotationState`.
STATE_FILE = "rotation.json"
#: Workers are restarted in this many batches, so that most DNS servers stay available.
WORKER_BATCHES = 4
_KEY_BYTES = 32
#: Each AES key encrypts one message.
_NONCE = bytes(12)


class RotationPhase(IntEnum):
    """The phases of a cluster-wide CA or encryption key rotation.

    Each begins when all nodes have finished the previous one.
    """

    NONE = 0
    #: Nodes show that they take part. Nothing changes yet.
    PREPARE = 1
    #: Nodes accept the new keys in addition to the old ones.
    TRUST = 2
    #: Control-plane nodes sign, or encrypt, with the new keys.
    SWITCH = 3
    #: Workers get new certificates, and pods new tokens.
    REISSUE = 4
    #: Nodes no longer accept the old keys.
    RETIRE = 5


class Rotation(msgspec.Struct, frozen=True, kw_only=True):
    id: str
    kind: Kind
    phase: RotationPhase = RotationPhase.PREPARE
    #: The nodes that are to apply `phase` now.
    active: tuple[str, ...] = ()
    #: Workers that are left out, and must join again afterwards.
    skipped: tuple[str, ...] = ()
    #: The new CA certificates that workers need, by file name.
    public: Mapping[str, bytes] = {}
    #: The `kid` of tokens that the new ServiceAccount key signs.
    token_key_id: str = ""
    #: All new keys, encrypted for each control-plane node.
    sealed: Mapping[str, bytes] = {}

    @property
    def is_last_phase(self) -> bool:
        return self.phase is (RotationPhase.RETIRE if self.kind == "ca" else RotationPhase.SWITCH)


class Progress(msgspec.Struct, frozen=True, kw_only=True):
    """A node's progress report for the key rotation `id`. `finished` is the last phase that the node has completed."""

    id: str
    finished: RotationPhase
    #: X25519; only control-plane nodes have one.
    public_key: bytes = b""
    #: The last error, or a warning.
    message: str = ""


class NodeRotationState(msgspec.Struct, frozen=True, kw_only=True):
    id: str = ""
    kind: Kind = "ca"
    #: The last phase whose files are on disk, and the last whose files all components have loaded.
    written: RotationPhase = RotationPhase.NONE
    finished: RotationPhase = RotationPhase.NONE
    #: X25519; deleted after the last phase.
    private_key: bytes = b""

    @property
    def unfinished(self) -> Kind | None:
        """The kind of key rotation ("ca" or "encryption-key") that has changed this node's files but is not complete
        here, or None.
        """
        return self.kind if self.written > RotationPhase.PREPARE and self.private_key else None


def local_state(layout: Layout) -> NodeRotationState:
    try:
        return msgspec.json.decode((layout.pki / STATE_FILE).read_bytes(), type=NodeRotationState)
    except (FileNotFoundError, msgspec.MsgspecError):
        return NodeRotationState()


def next_nodes(
    rotation: Rotation, control_plane: list[str], workers: list[str], progress: Mapping[str, Progress]
) -> tuple[str, ...]:
    """Returns the nodes that must apply the current phase now; none if all have finished it.

    Control-plane nodes go first and one at a time, which keeps the datastore's quorum.
    """
    if rotation.kind != "ca" or rotation.phase is RotationPhase.SWITCH:
        workers = []
    done = {name for name, report in progress.items() if report.id == rotation.id and report.finished >= rotation.phase}
    pending = [name for name in (*control_plane, *workers) if name not in done and name not in rotation.skipped]
    if rotation.phase is RotationPhase.PREPARE or not pending:
        return tuple(pending)
    if running := tuple(name for name in rotation.active if name in pending):
        return running
    return tuple(pending[: 1 if pending[0] in control_plane else math.ceil(len(workers) / WORKER_BATCHES)])


def sign(message: msgspec.Struct, layout: Layout) -> str:
    """Returns the message as a JWS, signed with the key of the cluster CA. It is valid only for its class name."""
    claims = {type(message).__name__: msgspec.to_builtins(message)}
    return jwt.sign(claims, jwt.load_private_key(layout.pki / "ca.key"))


def verify(text: str, kind: type[T], layout: Layout) -> T | None:
    """Returns the message in a result of `sign`; None unless a CA that this node trusts has signed it."""
    token = jwt.parse(text)
    if token is None or not jwt.is_signed_by_any(token, jwt.load_public_keys(layout.pki / "ca.crt")):
        return None
    try:
        return msgspec.convert(token.claims.get(kind.__name__), kind)
    except msgspec.MsgspecError:
        return None


def new_private_key() -> bytes:
    return X25519PrivateKey.generate().private_bytes_raw()


def public_key(private_key: bytes) -> bytes:
    return X25519PrivateKey.from_private_bytes(private_key).public_key().public_bytes_raw()


def seal(keys: Mapping[str, bytes], recipient: bytes) -> bytes:
    """Encrypts `keys` to a public key: ephemeral X25519, HKDF-SHA256, AES-256-GCM."""
    ephemeral = new_private_key()
    return public_key(ephemeral) + _cipher(ephemeral, recipient).encrypt(_NONCE, msgspec.json.encode(keys), None)


def unseal(sealed: bytes, private_key: bytes) -> dict[str, bytes]:
    """Decrypts key files that `seal` has encrypted to this X25519 key, and returns their contents by name.

    Raises CommandError if decryption fails.
    """
    try:
        plain = _cipher(private_key, sealed[:_KEY_BYTES]).decrypt(_NONCE, sealed[_KEY_BYTES:], None)
    except (InvalidTag, ValueError):
        raise CommandError(
            "the new keys were not encrypted for this node; take it out with `skiff node remove`, finish the "
            "rotation, and join it again"
        ) from None
    return msgspec.json.decode(plain, type=dict[str, bytes])


def _cipher(private_key: bytes, peer: bytes) -> AESGCM:
    secret = X25519PrivateKey.from_private_bytes(private_key).exchange(X25519PublicKey.from_public_bytes(peer))
    context = b"skiff key rotation" + b"".join(sorted((public_key(private_key), peer)))
    return AESGCM(HKDF(SHA256(), _KEY_BYTES, None, context).derive(secret))
