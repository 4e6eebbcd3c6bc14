"""Image references: expands the short forms that people write to the full names of registries and containerd."""

import re
from dataclasses import dataclass
from pathlib import PurePath

_REPOSITORY = re.compile(r"[a-z0-9]+(?:(?:\.|_{1,2}|-+)[a-z0-9]+)*(?:/[a-z0-9]+(?:(?:\.|_{1,2}|-+)[a-z0-9]+)*)*\Z")
_TAG = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,127}\Z")
_DIGEST = re.compile(r"sha(?:256:[a-f0-9]{64}|512:[a-f0-9]{128})\Z")
_DOMAIN = re.compile(r"(?:[A-Za-z0-9](?:[A-Za-z0-9.-]*[A-Za-z0-9])?|\[[0-9a-fA-F:]+\])(?::[0-9]+)?\Z")
DEFAULT_DOMAIN = "docker.io"
#: No registry has this name: such images are built or loaded on the node.
LOCAL_DOMAIN = "skiff.local"


@dataclass(frozen=True, slots=True)
class ImageReference:
    domain: str
    repository: str
    tag: str = ""
    digest: str = ""

    @property
    def name(self) -> str:
        return f"{self.domain}/{self.repository}"

    @property
    def tagged(self) -> str:
        return f"{self.name}:{self.tag}" if self.tag else ""

    @property
    def tag_or_digest(self) -> str:
        """What to request from the registry: the digest if there is one, otherwise the tag."""
        return self.digest or self.tag

    def __str__(self) -> str:
        text = self.tagged or self.name
        return f"{text}@{self.digest}" if self.digest else text


def parse_reference(text: str) -> ImageReference:
    """Parses and normalizes an image reference. Raises ValueError."""
    error_message = f"{text!r} is not a valid image reference"
    rest, _, digest = text.partition("@")
    if (digest and not _DIGEST.match(digest)) or text.endswith("@"):
        raise ValueError(f"{error_message}: bad digest")
    tag = ""
    if ":" in rest.rpartition("/")[2]:
        rest, _, tag = rest.rpartition(":")
        if not _TAG.match(tag):
            raise ValueError(f"{error_message}: bad tag")
    first, separator, remainder = rest.partition("/")
    if separator and ("." in first or ":" in first or first == "localhost" or first != first.lower()):
        domain = first
        repository = remainder
    else:
        domain = DEFAULT_DOMAIN
        repository = rest
    if domain == "index.docker.io":
        domain = DEFAULT_DOMAIN
    if domain == DEFAULT_DOMAIN and "/" not in repository:
        repository = f"library/{repository}"
    if not _DOMAIN.match(domain):
        raise ValueError(f"{error_message}: bad registry name")
    if not _REPOSITORY.match(repository) or len(domain) + len(repository) > 254:
        raise ValueError(f"{error_message}: bad repository name")
    if not tag and not digest:
        tag = "latest"
    return ImageReference(domain, repository, tag, digest)


_ARCHIVE_SUFFIXES = re.compile(r"(\.(tar|tgz|tbz2?|txz|gz|bz2|xz|zst|oci))+\Z", re.IGNORECASE)


def resolve_archive_name(archive_name: str, requested_name: str, path: str) -> str:
    """Returns the full reference for an image called `archive_name` in the file at `path`. Raises ValueError.

    `requested_name` is the user's choice, or "". Without a tag, it keeps the tag of the archive. The OCI layout only
    stores the tag (image-spec, annotations: `org.opencontainers.image.ref.name`). Many archives have the same one, so
    it cannot serve as a name.
    """
    has_tag = ":" in requested_name.rpartition("/")[2]
    if has_tag or "@" in requested_name:
        return str(parse_reference(requested_name))
    is_name = any(char in archive_name for char in "/:@")
    if is_name and not requested_name:
        return str(parse_reference(archive_name))
    tag = parse_reference(archive_name).tag if is_name else archive_name
    stem = _ARCHIVE_SUFFIXES.sub("", PurePath(path).name).lower()  # `My App-1.2.tar.gz` -> `my-app-1.2`
    name_from_file = re.sub(r"[^a-z0-9]*[^a-z0-9.][^a-z0-9]*|\.{2,}", "-", stem).strip("-.") or "image"
    return str(parse_reference(f"{requested_name or name_from_file}:{tag or 'latest'}"))
