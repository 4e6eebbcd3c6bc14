"""The file of `--encryption-provider-config` (EncryptionConfiguration): which resources are encrypted, with which keys.

Each part checks itself when it is read, so that errors name its place. They never contain keys.
"""

import base64
from typing import Annotated, ClassVar, Literal

from msgspec import Meta

from apimachinery.fields import quote
from component_base.durations import parse_duration
from serving import config_file
from serving.config_file import StrictConfig

NonEmptyStr = Annotated[str, Meta(min_length=1)]
_NON_REST_RESOURCES = ("apiserveripinfo", "serviceipallocations", "servicenodeportallocations")


class EncryptionKey(StrictConfig, frozen=True):
    name: NonEmptyStr
    #: Base64.
    secret: str

    def __repr__(self) -> str:
        return f"Key({self.name})"

    def raw(self) -> bytes:
        return base64.b64decode(self.secret, validate=True)


class AesKeys(StrictConfig, frozen=True):
    """The keys of an `aesgcm` or `aescbc` provider."""

    sizes: ClassVar[tuple[int, ...]] = (16, 24, 32)
    keys: Annotated[tuple[EncryptionKey, ...], Meta(min_length=1)]

    def __post_init__(self) -> None:
        for key in self.keys:
            if (size := len(key.raw())) not in self.sizes:
                raise ValueError(f"the secret of {key.name} has {size} bytes, expected one of {self.sizes}")


class SecretboxKeys(AesKeys, frozen=True):
    sizes: ClassVar[tuple[int, ...]] = (32,)


class KmsConfiguration(StrictConfig, frozen=True):
    apiVersion: Literal["v1", "v2"]
    name: Annotated[str, Meta(pattern="^[^:]+$")]
    endpoint: Annotated[str, Meta(pattern="^unix://")]
    timeout: str = "3s"

    def __post_init__(self) -> None:
        if self.apiVersion == "v1":
            raise ValueError("KMS v1 is deprecated and not supported here: use apiVersion v2")
        if self.timeout_seconds <= 0:
            raise ValueError("timeout should be a positive value")

    @property
    def timeout_seconds(self) -> float:
        return parse_duration(self.timeout)


class IdentityConfiguration(StrictConfig, frozen=True):
    pass


class ProviderConfiguration(StrictConfig, frozen=True):
    aesgcm: AesKeys | None = None
    aescbc: AesKeys | None = None
    secretbox: SecretboxKeys | None = None
    identity: IdentityConfiguration | None = None
    kms: KmsConfiguration | None = None

    def __post_init__(self) -> None:
        if sum(getattr(self, field) is not None for field in self.__struct_fields__) != 1:
            raise ValueError(f"each element has exactly one provider of {', '.join(self.__struct_fields__)}")


class ResourceConfiguration(StrictConfig, frozen=True):
    """A set of resources and their providers. Forms: `secrets`, `deployments.apps`, `*.apps`, `*.` (core), `*.*`."""

    resources: Annotated[tuple[str, ...], Meta(min_length=1)]
    #: The first one encrypts; all decrypt.
    providers: Annotated[tuple[ProviderConfiguration, ...], Meta(min_length=1)]

    def __post_init__(self) -> None:
        pairs = {split_resource(resource) for resource in self.resources}
        for resource in self.resources:
            group, plural = split_resource(resource)
            if (
                resource != resource.lower()
                or resource == "*"
                or resource in _NON_REST_RESOURCES
                or group == "extensions"
            ):
                raise ValueError(f"{quote(resource)} cannot be encrypted; use *.* for all resources")
            if group == "events.k8s.io":
                raise ValueError("events.events.k8s.io are stored as events of the core group: name those")
            if group == "*" and plural != "*":
                raise ValueError(f"{quote(resource)}: encrypting the same resource across groups is not supported")
        wildcard_groups = {group for group, plural in pairs if plural == "*"}
        overlap = len(pairs) > 1 and (
            "*" in wildcard_groups or any(plural != "*" and group in wildcard_groups for group, plural in pairs)
        )
        if overlap or len(pairs) < len(self.resources):
            raise ValueError("resources of the same list must not overlap")


class EncryptionConfiguration(StrictConfig, frozen=True):
    apiVersion: str
    kind: str
    resources: Annotated[tuple[ResourceConfiguration, ...], Meta(min_length=1)]

    def __post_init__(self) -> None:
        plugins = [
            provider.kms.name for entry in self.resources for provider in entry.providers if provider.kms is not None
        ]
        if len(set(plugins)) < len(plugins):
            raise ValueError("the names of KMS providers must be unique")
        earlier: set[str] = set()
        for entry in self.resources:
            for resource in entry.resources:
                for wildcard in (f"*.{split_resource(resource)[0]}", "*.*"):
                    if wildcard in earlier:
                        raise ValueError(f"resource {quote(resource)} is masked by earlier rule {quote(wildcard)}")
                earlier.add(resource)


def parse(data: bytes) -> EncryptionConfiguration:
    """Parses an EncryptionConfiguration. Raises ValueError for the first error."""
    return config_file.decode(data, "EncryptionConfiguration", ("v1",), EncryptionConfiguration)


def split_resource(resource: str) -> tuple[str, str]:
    """Splits a resource such as `deployments.apps` into (group, plural)."""
    plural, _, group = resource.partition(".")
    return group, plural
