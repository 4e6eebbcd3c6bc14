"""Brings the images that a Dockerfile names into buildah's storage, from the node or from registries."""

import json
import tempfile
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from apimachinery import Obj
from component_base.durability import write_private
from cri_shim.images.dockerfile.rewrite import BaseImage
from cri_shim.images.image_build import EPOCH, encode_json, sha256_digest
from cri_shim.images.image_refs import LOCAL_DOMAIN, parse_reference

#: The rewritten Dockerfile takes care of these settings, so buildah must not see them.
_HIDDEN_SETTINGS = ("OnBuild", "Volumes")
#: The keys that skiff reads, in a config and in its objects "config" and "rootfs".
_CONFIG_KEYS = ("architecture", "config", "container_config", "history", "rootfs")
_SETTINGS_KEYS = (*_HIDDEN_SETTINGS, "Env", "Shell", "User", "WorkingDir")
_ROOTFS_KEYS = ("diff_ids",)
_DOCKER_TYPE = "application/vnd.docker"


class ForgedBaseError(Exception):
    """buildah's storage has an image whose layers are not those of its ID."""


class NodeImage(NamedTuple):
    id: str
    #: The OCI descriptor of its manifest.
    descriptor: Obj
    config: Obj
    #: Whether it was built or loaded under this name, and not pulled.
    is_loaded: bool


def config_for_buildah(name: str, config: Obj) -> Obj:
    """Returns the config that buildah gets in place of a base image's own, so that it reads what skiff has read.

    Raises ValueError if a key has an unusual spelling.
    """
    settings = config.get("config") or {}
    rootfs = config.get("rootfs") or {}
    _check_spelling(name, config, _CONFIG_KEYS)
    _check_spelling(name, settings, _SETTINGS_KEYS)
    _check_spelling(name, rootfs, _ROOTFS_KEYS)
    result = config | {"config": {key: value for key, value in settings.items() if key not in _HIDDEN_SETTINGS}}
    result.pop("container_config", None)
    if rootfs.get("diff_ids") and not config.get("history"):
        # The OCI specification makes the history optional, but buildah 1.28 cannot add a layer without one.
        result["history"] = [{"created": EPOCH}] * len(rootfs["diff_ids"])
    return result


def _check_spelling(name: str, section: Obj, known_keys: Sequence[str]) -> None:
    lower_case = [key.lower() for key in known_keys]
    for key in section:
        if key not in known_keys and (key.lower() in lower_case or not key.isascii()):
            raise ValueError(f"the config of the image {name} has the misspelled key {key!r}; use another image")


@dataclass
class BaseImages:
    """The images of one build."""

    #: Runs buildah and returns its output.
    buildah: Callable[..., str]
    find_on_node: Callable[[str], NodeImage | None]
    #: buildah's root directory.
    storage: Path
    #: containerd's root directory.
    containerd: Path
    work_dir: Path
    #: Has a file for each of the node's images for which `--pull` has found a newer one.
    outdated_dir: Path
    pull_policy: str
    pull_flags: Sequence[str]
    _found: dict[tuple[str, str], BaseImage] = field(default_factory=dict)
    _stored: list[str] | None = None

    def get(self, name: str, platform: str) -> BaseImage:
        """Returns an image that buildah has. Raises ValueError, ForgedBaseError, and the errors of `buildah`."""
        if (name, platform) not in self._found:
            image_id, config = self._fetch(name, platform)
            self._require_layers(name, image_id, config)
            image_id = self._with_config(config_for_buildah(name, config))
            self._require_layers(name, image_id, config)
            self._found[name, platform] = BaseImage(image_id.removeprefix("sha256:"), config.get("config") or {})
        return self._found[name, platform]

    def _fetch(self, name: str, platform: str) -> tuple[str, Obj]:
        reference = parse_reference(name)
        is_local = reference.domain == LOCAL_DOMAIN
        image = self.find_on_node(name)
        if image and platform.split("/")[1:2] not in ([], [image.config.get("architecture")]):
            image = None
        if image and (is_local or (self.pull_policy != "always" and not self._is_outdated(name, image))):
            return image.id if self._has(image.id) else self._import(image), image.config
        if is_local:
            raise ValueError(f"this node has no image {name}{platform and ' for '}{platform}; build or load it first")
        flags = [*self.pull_flags, *([f"--platform={platform}"] if platform else [])]
        image_id = self.buildah("pull", f"--policy={self.pull_policy}", *flags, name)
        if image and image.id.removeprefix("sha256:") != image_id:  # the next build must not return to it
            write_private(self._outdated_marker(name, image), b"")
        return image_id, json.loads(json.loads(self.buildah("inspect", "--type=image", image_id))["Config"])

    def _is_outdated(self, name: str, image: NodeImage) -> bool:
        return not image.is_loaded and self._outdated_marker(name, image).exists()

    def _outdated_marker(self, name: str, image: NodeImage) -> Path:
        return self.outdated_dir / sha256_digest(f"{parse_reference(name)} {image.id}".encode())

    def _has(self, image_id: str) -> bool:
        if self._stored is None:
            self._stored = self.buildah("images", "--quiet", "--no-trunc").replace("sha256:", "").split()
        return image_id.removeprefix("sha256:") in self._stored

    def _require_layers(self, name: str, image_id: str, config: Obj) -> None:
        if self._stored_diff_ids(image_id) != ((config.get("rootfs") or {}).get("diff_ids") or []):
            raise ForgedBaseError(f"the layers of the base image {name} do not match its diff IDs")

    def _stored_diff_ids(self, image_id: str) -> list[str]:
        """Returns the diff IDs that buildah has computed for an image's layers, the lowest first.

        Its storage is keyed by image ID, but not every version compares the layers with the config, and no command
        prints them.
        """

        def records(kind: str) -> dict[str, Obj]:
            files = self.storage.glob(f"*-{kind}/{kind}.json")
            return {record["id"]: record for file in files for record in json.loads(file.read_bytes())}

        layer_id = records("images").get(image_id.removeprefix("sha256:"), {}).get("layer", "")
        layers = records("layers")
        diff_ids = []
        while layer := layers.pop(layer_id, None):
            diff_ids.append(layer.get("diff-digest", ""))
            layer_id = layer.get("parent", "")
        return diff_ids[::-1]

    def _import(self, image: NodeImage) -> str:
        """Imports an OCI layout whose blobs are containerd's own files."""
        layout = self._new_directory(image.id)
        (layout / "blobs").symlink_to(self.containerd / "io.containerd.content.v1.content" / "blobs")
        (layout / "oci-layout").write_text('{"imageLayoutVersion":"1.0.0"}')
        (layout / "index.json").write_text(json.dumps({"schemaVersion": 2, "manifests": [image.descriptor]}))
        return self.buildah("pull", "--quiet", *self.pull_flags, f"oci:{layout.name}", cwd=layout.parent)

    def _with_config(self, config: Obj) -> str:
        """Creates an image in Docker's format from layers that buildah has, and returns its ID.

        With an OCI manifest, buildah would drop the settings Healthcheck and Shell.
        """
        data = encode_json(config)
        image_id = sha256_digest(data)
        if self._has(image_id):
            return image_id
        layer = {"mediaType": f"{_DOCKER_TYPE}.image.rootfs.diff.tar", "size": -1}
        manifest = {
            "schemaVersion": 2,
            "mediaType": f"{_DOCKER_TYPE}.distribution.manifest.v2+json",
            "config": {"mediaType": f"{_DOCKER_TYPE}.container.image.v1+json", "digest": image_id, "size": len(data)},
            "layers": [layer | {"digest": diff_id} for diff_id in (config.get("rootfs") or {}).get("diff_ids") or ()],
        }
        directory = self._new_directory(image_id)
        (directory / "manifest.json").write_text(json.dumps(manifest))
        (directory / image_id.removeprefix("sha256:")).write_bytes(data)
        return self.buildah("pull", "--quiet", *self.pull_flags, f"dir:{directory.name}", cwd=directory.parent)

    def _new_directory(self, image_id: str) -> Path:
        """Creates a directory to import from. buildah names the image after it, so each image needs another name."""
        directory = Path(tempfile.mkdtemp(dir=self.work_dir), image_id.replace(":", "-"))
        directory.mkdir()
        return directory
