"""Chooses among a resource's providers and keys: the first encrypts, and each decrypts what has its prefix. Pure."""

from collections.abc import Callable, Mapping, Sequence
from typing import Protocol

from apimachinery.fields import aggregate
from apiserver.encryption.ciphers import ENCRYPTED, AesCbc, AesGcm, Cipher, SecretBox, TransformError
from apiserver.encryption.configuration import EncryptionConfiguration, Keys, Kms, split
from apiserver.encryption.configuration import ProviderConfiguration as Configured

#: Upstream's error message.
_ENCRYPTED_ALREADY = "identity transformer tried to read encrypted data"


class EncryptionProvider(Protocol):
    """An encryption-at-rest provider. `prefix` marks its stored values; `seal` and `open` handle what follows it."""

    @property
    def prefix(self) -> bytes: ...

    def seal(self, plain: bytes, place: bytes) -> bytes:
        """Encrypts a value. Raises `TransformError` if there is no valid key."""

    def open(self, sealed: bytes, place: bytes) -> tuple[bytes, bool]:
        """Decrypts a value, and returns it with whether it should be rewritten with a newer key. Raises
        `TransformError`.
        """


class Identity:
    """The `identity` provider, which stores values unencrypted."""

    prefix = b""

    def seal(self, plain: bytes, place: bytes) -> bytes:
        return plain

    def open(self, sealed: bytes, place: bytes) -> tuple[bytes, bool]:
        if sealed.startswith(ENCRYPTED):
            raise TransformError(_ENCRYPTED_ALREADY)
        return sealed, False


class LocalKeys:
    """A provider whose keys are in the configuration file. Each value is prefixed with its key's name."""

    def __init__(self, name: str, cipher: Callable[[bytes], Cipher], keys: Keys) -> None:
        self.prefix = b"%b%b:v1:" % (ENCRYPTED, name.encode())
        self._family = "Secretbox" if cipher is SecretBox else "AES"
        self._ciphers = tuple((f"{key.name}:".encode(), cipher(key.raw())) for key in keys.keys)

    def seal(self, plain: bytes, place: bytes) -> bytes:
        name, cipher = self._ciphers[0]
        return name + cipher.seal(plain, place)

    def open(self, sealed: bytes, place: bytes) -> tuple[bytes, bool]:
        reasons = []
        for position, (name, cipher) in enumerate(self._ciphers):
            if sealed.startswith(name):
                try:
                    return cipher.open(sealed[len(name) :], place), position > 0
                except TransformError as error:  # two keys may have one name
                    reasons.append(str(error))
        missing = f"no matching key was found for the provided {self._family} transformer"
        raise TransformError(aggregate(reasons) if reasons else missing)


class Providers:
    """The providers of one resource."""

    def __init__(self, members: Sequence[EncryptionProvider]) -> None:
        self._members = tuple(members)
        #: Whether unencrypted values can be read.
        self.reads_plain = any(not member.prefix for member in members)

    def name_of(self, value: bytes) -> str:
        """The provider that encrypted a stored value, by the name that metrics use."""
        for member in self._members:
            if value.startswith(member.prefix):
                return member.prefix.decode() or "identity"
        return "unknown"

    def seal(self, plain: bytes, place: bytes) -> bytes:
        first = self._members[0]
        return first.prefix + first.seal(plain, place)

    def open(self, value: bytes, place: bytes) -> tuple[bytes, bool]:
        """Decrypts a value with the provider matching its prefix; returns it with whether it is stale. Raises
        `TransformError`.
        """
        reasons = []
        for position, member in enumerate(self._members):
            if not value.startswith(member.prefix):
                continue
            try:
                plain, is_old = member.open(value[len(member.prefix) :], place)
            except TransformError as error:
                if member.prefix:
                    reasons.append(str(error))
                continue
            return plain, is_old or position > 0
        raise TransformError(aggregate(reasons) if reasons else "no matching prefix found")


PLAIN = Providers([Identity()])


class ProvidersByResource:
    """Which providers each resource has, by (group, plural); `*` stands for all."""

    def __init__(self, chosen: Mapping[tuple[str, str], Providers]) -> None:
        self._chosen = dict(chosen)
        self.is_empty = not chosen
        self.reads_all_plain = all(one.reads_plain for one in self._chosen.values())

    def of(self, group: str, plural: str) -> Providers | None:
        """Returns the encryption providers of a resource, or None if it is not encrypted."""
        for key in ((group, plural), (group, "*"), ("*", "*")):
            if found := self._chosen.get(key):
                return found
        return None


def build(configuration: EncryptionConfiguration, plugin: Callable[[Kms], EncryptionProvider]) -> ProvidersByResource:
    """Builds the providers of each resource. A resource listed in several entries gets all their
    providers, in order.
    """
    members: dict[tuple[str, str], list[EncryptionProvider]] = {}
    for entry in configuration.resources:
        providers = [_provider(one, plugin) for one in entry.providers]
        for resource in entry.resources:
            members.setdefault(split(resource), []).extend(providers)
    return ProvidersByResource({key: Providers(found) for key, found in members.items()})


def _provider(one: Configured, plugin: Callable[[Kms], EncryptionProvider]) -> EncryptionProvider:
    if one.kms is not None:
        return plugin(one.kms)
    if one.aesgcm is not None:
        return LocalKeys("aesgcm", AesGcm, one.aesgcm)
    if one.aescbc is not None:
        return LocalKeys("aescbc", AesCbc, one.aescbc)
    return LocalKeys("secretbox", SecretBox, one.secretbox) if one.secretbox is not None else Identity()
