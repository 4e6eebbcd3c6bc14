"""The ciphers of stored values, in upstream's formats. Pure except for random nonces.

`etcd_key` is the value's key. AES-GCM authenticates it, so that the encrypted value of one object cannot be copied
to another. The errors are upstream's.
"""

import hashlib
import os
from collections.abc import Mapping
from typing import Protocol

import msgspec
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers import Cipher as BlockCipher
from cryptography.hazmat.primitives.ciphers import algorithms, modes
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDFExpand
from cryptography.hazmat.primitives.padding import PKCS7
from google.protobuf.message import DecodeError

from apimachinery import names
from skiff_pb.kms import service_pb2 as pb

#: Prefix of encrypted values in etcd.
ENCRYPTED_PREFIX = b"k8s:enc:"
_GCM_NONCE, _BLOCK, _BOX_NONCE, _BOX_TAG, _INFO = 12, 16, 24, 16, 32
_TOO_SHORT = "the stored data was shorter than the required size"


class TransformError(Exception):
    """A value cannot be encrypted, decrypted or decoded; the message gives the cause."""


class Cipher(Protocol):
    def seal(self, plaintext: bytes, etcd_key: bytes) -> bytes: ...

    def open(self, ciphertext: bytes, etcd_key: bytes) -> bytes:
        """Decrypts a stored value. Raises `TransformError` on failure."""


class AesGcm:
    """The `aesgcm` cipher. Format: nonce, then ciphertext with its tag."""

    def __init__(self, key: bytes) -> None:
        self._cipher = AESGCM(key)

    def seal(self, plaintext: bytes, etcd_key: bytes) -> bytes:
        nonce = os.urandom(_GCM_NONCE)
        return nonce + self._cipher.encrypt(nonce, plaintext, etcd_key)

    def open(self, ciphertext: bytes, etcd_key: bytes) -> bytes:
        if len(ciphertext) < _GCM_NONCE:
            raise TransformError(_TOO_SHORT)
        try:
            return self._cipher.decrypt(ciphertext[:_GCM_NONCE], ciphertext[_GCM_NONCE:], etcd_key)
        except InvalidTag:
            raise TransformError("cipher: message authentication failed") from None


class AesCbc:
    """The `aescbc` cipher, which is not authenticated. Format: IV, then blocks with PKCS #7 padding."""

    def __init__(self, key: bytes) -> None:
        self._algorithm = algorithms.AES(key)

    def seal(self, plaintext: bytes, etcd_key: bytes) -> bytes:
        iv = os.urandom(_BLOCK)
        padder = PKCS7(8 * _BLOCK).padder()
        encryptor = BlockCipher(self._algorithm, modes.CBC(iv)).encryptor()
        return iv + encryptor.update(padder.update(plaintext) + padder.finalize()) + encryptor.finalize()

    def open(self, ciphertext: bytes, etcd_key: bytes) -> bytes:
        if len(ciphertext) < 2 * _BLOCK:
            raise TransformError(_TOO_SHORT)
        if len(ciphertext) % _BLOCK:
            raise TransformError("the stored data is not a multiple of the block size")
        decryptor = BlockCipher(self._algorithm, modes.CBC(ciphertext[:_BLOCK])).decryptor()
        unpadder = PKCS7(8 * _BLOCK).unpadder()
        try:
            return unpadder.update(decryptor.update(ciphertext[_BLOCK:]) + decryptor.finalize()) + unpadder.finalize()
        except ValueError:
            raise TransformError("invalid padding on input") from None


class SecretBox:
    """The `secretbox` cipher: NaCl's XSalsa20 with Poly1305. Format: nonce, then the box."""

    def __init__(self, key: bytes) -> None:
        from nacl import secret  # loads libsodium, which other configurations do not need

        self._box = secret.SecretBox(key)

    def seal(self, plaintext: bytes, etcd_key: bytes) -> bytes:
        return bytes(self._box.encrypt(plaintext))

    def open(self, ciphertext: bytes, etcd_key: bytes) -> bytes:
        from nacl.exceptions import CryptoError

        if len(ciphertext) < _BOX_NONCE + _BOX_TAG:
            raise TransformError(_TOO_SHORT)
        try:
            return self._box.decrypt(ciphertext)
        except CryptoError:
            raise TransformError("output array was not large enough for encryption") from None


class SeededAesGcm:
    """AES-GCM with a new key for each value, derived from a seed and 32 random bytes, which come first (KMS v2).

    So the number of values that may share a seed has no practical limit.
    """

    def __init__(self, seed: bytes) -> None:
        self._seed = seed

    def _derive(self, info: bytes) -> AesGcm:
        return AesGcm(HKDFExpand(SHA256(), 32, info).derive(self._seed))

    def seal(self, plaintext: bytes, etcd_key: bytes) -> bytes:
        info = os.urandom(_INFO)
        return info + self._derive(info).seal(plaintext, etcd_key)

    def open(self, ciphertext: bytes, etcd_key: bytes) -> bytes:
        if len(ciphertext) < _INFO:
            raise TransformError(_TOO_SHORT)
        return self._derive(ciphertext[:_INFO]).open(ciphertext[_INFO:], etcd_key)


_MAX_KEY_ID_BYTES, _MAX_DEK_BYTES, _MAX_ANNOTATION_BYTES = 1024, 1024, 32 * 1024
#: How many unwrapped keys are kept. Each start of an apiserver makes one, and so does each new key of the plugin.
_MAX_CACHED_DEKS = 10_000
_SEEDED = pb.HKDF_SHA256_XNONCE_AES_GCM_SEED


class EncryptedDek(msgspec.Struct, frozen=True):
    """A data encryption key (DEK) or DEK seed, as encrypted by the KMS plugin."""

    source: bytes
    key_id: str
    annotations: tuple[tuple[str, bytes], ...] = ()
    is_seed: bool = True

    @classmethod
    def of(cls, source: bytes, key_id: str, annotations: Mapping[str, bytes], is_seed: bool = True) -> "EncryptedDek":
        """Validates the fields and builds an encrypted DEK. Raises `TransformError` if one is missing or too large."""
        if not 0 < len(source) <= _MAX_DEK_BYTES:
            raise TransformError(f"encrypted DEK source has {len(source)} bytes, and not 1 to {_MAX_DEK_BYTES}")
        if problem := validate_key_id(key_id):
            raise TransformError(f"failed to validate key id: {problem}")
        for name in annotations:
            if "." not in name or names.dns1123_subdomain(name):
                raise TransformError(f"failed to validate annotations: {name!r} is not a fully qualified domain name")
        if sum(len(name) + len(value) for name, value in annotations.items()) > _MAX_ANNOTATION_BYTES:
            raise TransformError(f"failed to validate annotations: they exceed the max size of {_MAX_ANNOTATION_BYTES}")
        return cls(source, key_id, tuple(sorted(annotations.items())), is_seed)


class DekNotCachedError(Exception):
    """A value's data encryption key is not cached; the KMS plugin must decrypt it first."""

    def __init__(self, provider: "KmsEnvelopeProvider", encrypted_dek: EncryptedDek) -> None:
        super().__init__(provider.name)
        self.provider = provider
        self.encrypted_dek = encrypted_dek


class KmsEnvelopeProvider:
    """The KMS v2 envelope encryption provider, with its cache of decrypted data encryption keys (DEKs)."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.prefix = b"%bkms:v2:%b:" % (ENCRYPTED_PREFIX, name.encode())
        #: The key for new values.
        self.current: EncryptedDek | None = None
        self._cipher: Cipher | None = None
        #: The plugin has failed for too long, so its key may have changed in the meantime.
        self.is_expired = False
        self._dek_cache: dict[EncryptedDek, Cipher] = {}

    def cache_dek(self, encrypted_dek: EncryptedDek, key: bytes) -> Cipher:
        """Caches a decrypted DEK and returns its cipher."""
        if len(self._dek_cache) >= _MAX_CACHED_DEKS:
            del self._dek_cache[next(iter(self._dek_cache))]
        cipher = self._dek_cache[encrypted_dek] = SeededAesGcm(key) if encrypted_dek.is_seed else AesGcm(key)
        return cipher

    def set_current_dek(self, encrypted_dek: EncryptedDek, seed: bytes) -> None:
        """Sets the DEK seed with which new values are encrypted."""
        self._cipher = self.cache_dek(encrypted_dek, seed)
        self.current = encrypted_dek

    def seal(self, plaintext: bytes, etcd_key: bytes) -> bytes:
        current = self.current
        if current is None or self._cipher is None:
            raise TransformError(f"the KMS provider {self.name} has no data encryption key yet")
        if self.is_expired:
            raise TransformError(f'encryptedDEKSource with keyID hash "{hash_key_id(current.key_id)}" expired')
        envelope = pb.EncryptedObject(
            encryptedData=self._cipher.seal(plaintext, etcd_key),
            keyID=current.key_id,
            encryptedDEKSource=current.source,
            annotations=dict(current.annotations),
            encryptedDEKSourceType=_SEEDED,
        )
        return envelope.SerializeToString()

    def open(self, ciphertext: bytes, etcd_key: bytes) -> tuple[bytes, bool]:
        """Decrypts a KMS v2 value; returns the plaintext and whether it was encrypted with an outdated key.

        Raises `DekNotCachedError` if the KMS plugin must first decrypt its data encryption key.
        """
        try:
            envelope = pb.EncryptedObject.FromString(ciphertext)
        except DecodeError as error:
            raise TransformError(str(error)) from None
        kind = envelope.encryptedDEKSourceType
        if kind not in (pb.AES_GCM_KEY, _SEEDED):
            raise TransformError(f"unknown encryptedDEKSourceType: {kind}")
        if not envelope.encryptedData:
            raise TransformError("encrypted data is empty")
        encrypted_dek = EncryptedDek.of(
            envelope.encryptedDEKSource, envelope.keyID, envelope.annotations, kind == _SEEDED
        )
        cipher = self._dek_cache.get(encrypted_dek)
        if cipher is None:
            raise DekNotCachedError(self, encrypted_dek)
        is_stale = self.current is None or not encrypted_dek.is_seed or encrypted_dek.key_id != self.current.key_id
        return cipher.open(envelope.encryptedData, etcd_key), is_stale


def validate_key_id(key_id: str) -> str:
    if not key_id:
        return "keyID is empty"
    size = len(key_id.encode())
    return (
        f"keyID is {size} bytes, which exceeds the max size of {_MAX_KEY_ID_BYTES}" if size > _MAX_KEY_ID_BYTES else ""
    )


def hash_key_id(key_id: str) -> str:
    """Returns the SHA-256 hash of a KMS key ID, for logs and metrics."""
    return f"sha256:{hashlib.sha256(key_id.encode()).hexdigest()}" if key_id else ""
