"""Records which images this kubelet has pulled, and with whose credentials, in one small file per image.

The files are upstream's (ImagePulledRecord and ImagePullIntent of kubelet.config.k8s.io/v1beta1, KEP-2535), with the
same directories and names, so either kubelet can continue after the other. They contain hashes instead of credentials.
"""

import contextlib
import hashlib
import re
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Generic, TypeVar

import msgspec

from component_base.durability import write_private

VERSION = "kubelet.config.k8s.io/v1beta1"
_PREFIX = "sha256-"


class PullRecordStruct(msgspec.Struct, frozen=True, omit_defaults=True, kw_only=True):
    """The base class for the contents of pull record files."""


class PullSecretRef(PullRecordStruct, frozen=True):
    uid: str = ""
    namespace: str = ""
    name: str = ""
    credentialHash: str = ""


class ServiceAccountRef(PullRecordStruct, frozen=True):
    """A ServiceAccount whose token a credential provider exchanged for credentials."""

    uid: str = ""
    namespace: str = ""
    name: str = ""


class ImagePullCredentials(PullRecordStruct, frozen=True):
    """Lists the pull Secrets and ServiceAccounts with which an image was pulled.

    Pods that have one of them may use the image without pulling it again.
    """

    kubernetesSecrets: tuple[PullSecretRef, ...] = ()
    kubernetesServiceAccounts: tuple[ServiceAccountRef, ...] = ()
    #: All pods: it was pulled without credentials, or with the node's own.
    nodePodsAccessible: bool = False


class ImagePulledRecord(PullRecordStruct, frozen=True, tag_field="kind", tag="ImagePulledRecord"):
    #: The runtime's id of the image.
    imageRef: str
    lastUpdatedTime: str
    apiVersion: str
    #: By the image's name in pods, without tag and digest.
    credentialMapping: dict[str, ImagePullCredentials] = {}


class PullIntent(PullRecordStruct, frozen=True, tag_field="kind", tag="ImagePullIntent"):
    """A marker file that is written before an image pull and removed after it.

    If the pull finishes while the kubelet restarts, the marker shows that the kubelet pulled the image.
    """

    image: str
    apiVersion: str


Record = TypeVar("Record", bound=PullRecordStruct)


class PullRecordStore(Generic[Record]):
    """A directory with one record file per image.

    All methods block, and raise OSError, or ValueError for unreadable files.
    """

    def __init__(self, directory: Path, record_type: type[Record]) -> None:
        self._directory = directory
        self._record_type = record_type

    def _file(self, image: str) -> Path:
        return self._directory / f"{_PREFIX}{hashlib.sha256(image.encode()).hexdigest()}"

    def get(self, image: str) -> Record | None:
        try:
            return msgspec.json.decode(self._file(image).read_bytes(), type=self._record_type)
        except FileNotFoundError:
            return None

    def all(self) -> list[Record]:
        """Returns all image pull records in this store's directory, skipping unreadable files."""
        records = []
        for path in sorted(self._directory.glob(f"{_PREFIX}*[0-9a-f]")):
            with contextlib.suppress(OSError, ValueError):
                records.append(msgspec.json.decode(path.read_bytes(), type=self._record_type))
        return records

    def put(self, image: str, record: Record) -> None:
        self._directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        write_private(self._file(image), msgspec.json.encode(record))

    def delete(self, image: str) -> None:
        self._file(image).unlink(missing_ok=True)


class PullRecords:
    def __init__(self, root: Path) -> None:
        #: Keyed by image ID.
        self.pulled = PullRecordStore(root / "image_manager" / "pulled", ImagePulledRecord)
        #: Keyed by the image name in the pod spec.
        self.intents = PullRecordStore(root / "image_manager" / "pulling", PullIntent)


NEVER = "NeverVerify"
NEVER_PRELOADED = "NeverVerifyPreloadedImages"
NEVER_ALLOWLISTED = "NeverVerifyAllowlistedImages"
ALWAYS = "AlwaysVerify"
POLICIES = (NEVER, NEVER_PRELOADED, NEVER_ALLOWLISTED, ALWAYS)
#: Secrets that were matched without a pull are only recorded up to this number per image.
MAX_SECRETS = 100
_TAG_AND_DIGEST = re.compile(r"(:[\w][\w.-]{0,127})?(@[A-Za-z][\w+.-]*:[0-9a-fA-F]{32,})?$", re.ASCII)


def image_repository(image: str) -> str:
    """Returns an image reference without its tag and digest. A registry port is kept."""
    head, slash, last = image.rpartition("/")
    return head + slash + _TAG_AND_DIGEST.sub("", last, count=1)


@dataclass(frozen=True, slots=True)
class CredentialVerificationPolicy:
    """The policy for verifying a pod's credentials for images already on the node (KEP-2535).

    Without it, a pod could use an image pulled with another tenant's Secret. `allowlist` holds images that need no
    credentials; an entry ending in `/*` includes everything below.
    """

    policy: str = NEVER_PRELOADED
    allowlist: tuple[str, ...] = ()

    def __post_init__(self) -> None:
        """Raises ValueError that names the flag."""
        flag = "--preloaded-images-verification-allowlist"
        if self.allowlist and self.policy != NEVER_ALLOWLISTED:
            raise ValueError(f"{flag} needs --image-pull-credentials-verification-policy={NEVER_ALLOWLISTED}")
        for pattern in self.allowlist:
            name = pattern.removesuffix("/*")
            if not name or "*" in name or re.search(r"\s", name):
                raise ValueError(f"{flag}: {pattern!r} is neither an image nor a prefix ending in /*")
            if name == pattern and image_repository(name) != name:
                raise ValueError(f"{flag}: {pattern!r} must have neither tag nor digest")

    def requires_verification(self, image: str, pulled_by_us: bool) -> bool:
        if self.policy == NEVER_PRELOADED:
            return pulled_by_us
        if self.policy == NEVER_ALLOWLISTED:
            name = image_repository(image)
            return not any(
                name.startswith(pattern[:-1]) if pattern.endswith("/*") else name == pattern
                for pattern in self.allowlist
            )
        return self.policy == ALWAYS


def matching_secret(access: ImagePullCredentials, pull_secrets: Iterable[PullSecretRef]) -> PullSecretRef | None:
    """Returns the first pull Secret that matches a recorded one, by credential hash or by identity.

    Identity suffices because whoever changed the Secret had access to the image before.
    """
    recorded = access.kubernetesSecrets
    hashes = {secret.credentialHash for secret in recorded} - {""}
    identities = {_identity(secret) for secret in recorded}
    for secret in pull_secrets:
        if secret.credentialHash in hashes or (_identity(secret) in identities and len(recorded) < MAX_SECRETS):
            return secret
    return None


def with_pull_credentials(
    record: ImagePulledRecord | None, image_ref: str, name: str, new: ImagePullCredentials, now: str
) -> ImagePulledRecord:
    """Returns the pull record with the credentials `new` added under the image `name`.

    The timestamp is always updated: the image may have been removed and pulled again, and an image list from in between
    must not prune the record.
    """
    mapping = dict(record.credentialMapping) if record is not None else {}
    if new != ImagePullCredentials():
        mapping[name] = _merge_credentials(mapping.get(name, ImagePullCredentials()), new)
    return ImagePulledRecord(imageRef=image_ref, lastUpdatedTime=now, credentialMapping=mapping, apiVersion=VERSION)


def _merge_credentials(existing: ImagePullCredentials, new: ImagePullCredentials) -> ImagePullCredentials:
    if existing.nodePodsAccessible or new.nodePodsAccessible:
        return ImagePullCredentials(nodePodsAccessible=True)
    secrets = {_identity(secret): secret for secret in (*existing.kubernetesSecrets, *new.kubernetesSecrets)}
    accounts = {*existing.kubernetesServiceAccounts, *new.kubernetesServiceAccounts}
    return ImagePullCredentials(
        kubernetesSecrets=tuple(secrets[identity] for identity in sorted(secrets)),
        kubernetesServiceAccounts=tuple(sorted(accounts, key=_identity)),
    )


def _identity(ref: PullSecretRef | ServiceAccountRef) -> tuple[str, str, str]:
    return ref.namespace, ref.name, ref.uid
