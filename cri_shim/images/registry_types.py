"""Types for pulling, without the HTTP client, which only nodes that pull need to import."""

import base64
import binascii
from dataclasses import dataclass
from typing import Any

from cri_shim.images.image_build import INDEX_TYPE, MANIFEST_TYPE, sha256_digest
from cri_shim.images.image_documents import decode_untrusted_json

MANIFEST_TYPES = (
    "application/vnd.oci.image.index.v1+json",
    "application/vnd.oci.image.manifest.v1+json",
    "application/vnd.docker.distribution.manifest.list.v2+json",
    "application/vnd.docker.distribution.manifest.v2+json",
)
INDEX_TYPES = (MANIFEST_TYPES[0], MANIFEST_TYPES[2])


class RegistryError(Exception):
    """The registry request failed or was denied; `not_found` and `denied` mark the two common cases.

    `retry_after` is set for transient errors: the seconds that the registry asked to wait, or 0.
    """

    def __init__(
        self, message: str, *, not_found: bool = False, denied: bool = False, retry_after: float | None = None
    ) -> None:
        super().__init__(message)
        self.not_found = not_found
        self.denied = denied
        self.retry_after = retry_after


@dataclass(frozen=True, slots=True)
class RegistryCredentials:
    username: str = ""
    password: str = ""
    identity_token: str = ""
    registry_token: str = ""

    @classmethod
    def decode(
        cls, username: str, password: str, auth: str, identity_token: str, registry_token: str
    ) -> "RegistryCredentials":
        if auth and not username:
            try:
                username, _, password = base64.b64decode(auth, validate=True).decode().rstrip("\0").partition(":")
            except (binascii.Error, UnicodeDecodeError) as error:
                raise ValueError("the auth field of the image credentials is not base64") from error
        return cls(username, password, identity_token, registry_token)


@dataclass(frozen=True, slots=True)
class Manifest:
    media_type: str
    digest: str
    body: bytes

    @classmethod
    def of(cls, body: bytes) -> "Manifest":
        """Wraps a manifest or an index. Only OCI's may omit their media type. Raises ValueError."""
        document = decode_untrusted_json(body, dict, "the manifest")
        default_type = INDEX_TYPE if "manifests" in document else MANIFEST_TYPE
        return cls(str(document.get("mediaType") or default_type), sha256_digest(body), body)

    def document(self) -> dict[str, Any]:
        return decode_untrusted_json(self.body, dict, "the manifest")


@dataclass(frozen=True, slots=True)
class UncheckedSource:
    """A node from which an image could not be requested or copied, or the apiserver that lists these nodes."""

    #: Its name and the error.
    description: str
    #: Whether it is known to be down, so that waiting for it would only prolong an outage.
    is_down: bool = False
