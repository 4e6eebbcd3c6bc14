"""Installs the real Multus from its own manifests, with an image that is built from its binaries."""

import json
import platform
import re
import shutil
from pathlib import Path

from cri_shim.images.image_build import LayerFileEntry, build_image, oci_archive
from tests.addons.hosts import AddonNetwork
from tests.addons.replacements import DIRECTORY
from tests.e2e.cluster import ROOT
from tests.support.hosts.host import Host

THIN_MANIFEST, THICK_MANIFEST = "multus-daemonset.yml", "multus-daemonset-thick.yml"
#: The binaries of each variant, by the names that Multus' build script gives them.
THIN = ("install_multus", "passthru", "multus", "thin_entrypoint")
THICK = ("install_multus", "passthru", "multus-shim", "multus-daemon")
FILES = sorted({*THIN, *THICK, THIN_MANIFEST, THICK_MANIFEST})
SAMPLES = ROOT / "deploy/samples"


def install_thin(lan: AddonNetwork, host: Host, scratch: Path) -> None:
    """Applies upstream's manifest unchanged."""
    _install(lan, host, scratch, (DIRECTORY / THIN_MANIFEST).read_text(), THIN)


def install_sample(lan: AddonNetwork, host: Host, scratch: Path) -> None:
    """Applies skiff's kustomization, with a local copy of the manifest that it would download."""
    sample = Path(shutil.copytree(SAMPLES / "multus", scratch / "sample", dirs_exist_ok=True))
    shutil.copy(DIRECTORY / THICK_MANIFEST, sample)
    kustomization = sample / "kustomization.yaml"
    kustomization.write_text(re.sub(r"https://\S+/", "", kustomization.read_text()))
    _install(lan, host, scratch, lan.kubectl("kustomize", str(sample)).stdout, THICK)


def _install(lan: AddonNetwork, host: Host, scratch: Path, manifest: str, binaries: tuple[str, ...]) -> None:
    (name,) = set(re.findall(r"image: (\S+)", manifest))
    files = [LayerFileEntry("/etc/passwd", b"root:x:0:0:root:/root:/bin/sh\n")]  # the daemon looks up its user
    for binary in binaries:
        path = f"/usr/src/multus-cni/bin/{binary}"
        files += [LayerFileEntry(path, (DIRECTORY / binary).read_bytes(), 0o755), LayerFileEntry(binary, link=path)]
    architecture = {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]
    archive = scratch / "multus.tar"
    archive.write_bytes(oci_archive(build_image(name, [files], {}, architecture)))
    host.skiff("image", "load", str(archive))
    archive.unlink()
    lan.kubectl("apply", "-f-", input=manifest)
    lan.kubectl("wait", "--for=condition=Established", "crd/network-attachment-definitions.k8s.cni.cncf.io")


def pod(name: str, **annotations: str) -> str:
    """Returns the manifest of an idle pod."""
    container = {"name": "main", "image": "skiff.local/toolbox", "imagePullPolicy": "Never", "command": ["sleep", "1d"]}
    spec = {"containers": [container], "terminationGracePeriodSeconds": 0}
    metadata = {"name": name, "annotations": annotations}
    return json.dumps({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})
