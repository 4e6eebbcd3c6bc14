"""Chooses among a resource's providers and keys: the first encrypts, and each decrypts what has its prefix. Pure."""

from collections.abc import Callable, Mapping, Sequence
from typing import Protocol

from apimachinery.fields import aggregate
from apiserver.encryption.ciphers import ENCRYPTED_PREFIX, AesCbc, AesGcm, Cipher, SecretBox, TransformError
from apiserver.encryption.configuration import AesKeys, EncryptionConfiguration, KmsConfiguration, split_resource
from apiserver.encryption.configuration import ProviderConfiguration as Configured

#: Upstream's error message.
_ENCRYPTED_ALREADY = "identity transformer tried to read encrypted data"


class EncryptionProvider(Protocol):
    """An encryption-at-rest provider. `prefix` marks its stored values; `seal` and `open` handle what follows it."""

    @property
    def prefix(self) -> bytes: ...

    def seal(self, plaintext: bytes, etcd_key: bytes) -> bytes:
        """Encrypts a value. Raises `TransformError` if there is no valid key."""

    def open(self, ciphertext: bytes, etcd_key: bytes) -> tuple[bytes, bool]:
        """Decrypts a value, and returns it with whether it should be rewritten with a newer key. Raises
        `TransformError`.
        """


class IdentityProvider:
    """The `identity` provider, which stores values unencrypted."""

    prefix = b""

    def seal(self, plaintext: bytes, etcd_key: bytes) -> bytes:
        return plaintext

    def open(self, ciphertext: bytes, etcd_key: bytes) -> tuple[bytes, bool]:
        if ciphertext.startswith(ENCRYPTED_PREFIX):
            raise TransformError(_ENCRYPTED_ALREADY)
        return ciphertext, False


class LocalKeyProvider:
    """A provider whose keys are in the configuration file. Each value is prefixed with its key's name."""

    def __init__(self, name: str, cipher: Callable[[bytes], Cipher], keys: AesKeys) -> None:
        self.prefix = b"%b%b:v1:" % (ENCRYPTED_PREFIX, name.encode())
        self._family = "Secretbox" if cipher is SecretBox else "AES"
        self._ciphers = tuple((f"{key.name}:".encode(), cipher(key.raw())) for key in keys.keys)

    def seal(self, plaintext: bytes, etcd_key: bytes) -> bytes:
        name, cipher = self._ciphers[0]
        return name + cipher.seal(plaintext, etcd_key)

    def open(self, ciphertext: bytes, etcd_key: bytes) -> tuple[bytes, bool]:
        reasons = []
        for position, (name, cipher) in enumerate(self._ciphers):
            if ciphertext.startswith(name):
                try:
                    return cipher.open(ciphertext[len(name) :], etcd_key), position > 0
                except TransformError as error:  # two keys may have one name
                    reasons.append(str(error))
        missing = f"no matching key was found for the provided {self._family} transformer"
        raise TransformError(aggregate(reasons) if reasons else missing)


class EncryptionProviderChain:
    """The ordered encryption-at-rest providers of one API resource. The first encrypts; any of them can decrypt."""

    def __init__(self, providers: Sequence[EncryptionProvider]) -> None:
        self._providers = tuple(providers)
        #: Whether unencrypted values can be read.
        self.reads_plain = any(not provider.prefix for provider in providers)

    def name_of(self, value: bytes) -> str:
        """Returns the metric label of the encryption provider whose prefix a stored value has, or "unknown"."""
        for provider in self._providers:
            if value.startswith(provider.prefix):
                return provider.prefix.decode() or "identity"
        return "unknown"

    def seal(self, plaintext: bytes, etcd_key: bytes) -> bytes:
        first = self._providers[0]
        return first.prefix + first.seal(plaintext, etcd_key)

    def open(self, value: bytes, etcd_key: bytes) -> tuple[bytes, bool]:
        """Decrypts an etcd value with the provider that matches its prefix. Raises `TransformError` on failure.

        Returns the plaintext and whether the value is stale, meaning that it should be rewritten with the current key.
        """
        reasons = []
        for position, provider in enumerate(self._providers):
            if not value.startswith(provider.prefix):
                continue
            try:
                plaintext, is_stale = provider.open(value[len(provider.prefix) :], etcd_key)
            except TransformError as error:
                if provider.prefix:
                    reasons.append(str(error))
                continue
            return plaintext, is_stale or position > 0
        raise TransformError(aggregate(reasons) if reasons else "no matching prefix found")


PLAIN = EncryptionProviderChain([IdentityProvider()])


class ProvidersByResource:
    """Maps each API resource, as (group, plural), to its encryption-at-rest providers. `*` is a wildcard."""

    def __init__(self, by_resource: Mapping[tuple[str, str], EncryptionProviderChain]) -> None:
        self._by_resource = dict(by_resource)
        self.is_empty = not by_resource
        self.reads_all_plain = all(providers.reads_plain for providers in self._by_resource.values())

    def for_resource(self, group: str, plural: str) -> EncryptionProviderChain | None:
        """Returns the encryption providers of a resource, or None if it is not encrypted."""
        for key in ((group, plural), (group, "*"), ("*", "*")):
            if providers := self._by_resource.get(key):
                return providers
        return None


def build(
    configuration: EncryptionConfiguration, kms_factory: Callable[[KmsConfiguration], EncryptionProvider]
) -> ProvidersByResource:
    """Builds the providers of each resource. A resource listed in several entries gets all their
    providers, in order.
    """
    by_resource: dict[tuple[str, str], list[EncryptionProvider]] = {}
    for entry in configuration.resources:
        providers = [_build_provider(config, kms_factory) for config in entry.providers]
        for resource in entry.resources:
            by_resource.setdefault(split_resource(resource), []).extend(providers)
    return ProvidersByResource({key: EncryptionProviderChain(chain) for key, chain in by_resource.items()})


def _build_provider(
    config: Configured, kms_factory: Callable[[KmsConfiguration], EncryptionProvider]
) -> EncryptionProvider:
    if config.kms is not None:
        return kms_factory(config.kms)
    if config.aesgcm is not None:
        return LocalKeyProvider("aesgcm", AesGcm, config.aesgcm)
    if config.aescbc is not None:
        return LocalKeyProvider("aescbc", AesCbc, config.aescbc)
    return (
        LocalKeyProvider("secretbox", SecretBox, config.secretbox)
        if config.secretbox is not None
        else IdentityProvider()
    )
