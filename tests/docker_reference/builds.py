"""Runs the sequences of build_cases.yaml with any builder, and describes the images in a comparable form."""

import functools
import hashlib
import io
import json
import posixpath
import shlex
import tarfile
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from apimachinery import Obj
from cri_shim.images.builtin_images import toolbox_entries
from cri_shim.images.image_build import blob_path, layer_tar

CASES: Obj = yaml.safe_load(Path(__file__).with_name("build_cases.yaml").read_text())
RECORDING = Path(__file__).with_name("build_results.yaml")
_SETTINGS = "Cmd Entrypoint Env ExposedPorts Healthcheck Labels OnBuild Shell StopSignal User Volumes WorkingDir"
#: Both builders leave some of their mount points in the image. Every container has mounts there.
_MOUNT_POINTS = {"/dev", "/proc", "/sys", "/run", "/etc/hosts", "/etc/hostname", "/etc/resolv.conf"}
#: An image's configuration, and its layers as tar files.
Image = tuple[Obj, list[bytes]]


@dataclass
class Builder:
    #: Runs the build command in a directory, and returns its exit code and output.
    build: Callable[[Path, list[str]], tuple[int, str]]
    read_image: Callable[[str], Image]


def run_case(name: str, builder: Builder, directory: Path) -> tuple[list[Any], str]:
    """Returns the result of each step, which is "failed" or a description by tag, and the output of all steps."""
    results: list[Any] = []
    output = ""
    random_values: list[str] = []
    for step in CASES[name]["steps"]:
        _write_files(directory, step.get("files", {}))
        tags = step.get("tags", [name])
        arguments = [*(f"--tag=skiff.local/{tag}" for tag in tags), *shlex.split(step.get("build", "."))]
        before = _snapshot(directory)
        code, text = builder.build(directory, arguments)
        assert _snapshot(directory) == before, "the build changed its context"
        output += text
        if code:
            results.append("failed")
        else:
            results.append({tag: _describe(builder.read_image(f"skiff.local/{tag}"), random_values) for tag in tags})
    return results, output


def check_case(name: str, builder: Builder, directory: Path, buildah: tuple[int, ...]) -> None:
    """Asserts that skiff gives Docker's recorded result, or the messages that the case allows for this buildah."""
    results, output = run_case(name, builder, directory)
    reported = CASES[name].get("reported")
    excused = ()
    if reported and buildah < tuple(reported["before"]):
        for message in reported["messages"]:
            assert message in output, output
        if not (excused := reported.get("paths", ())):
            return
    expected = _flatten(yaml.safe_load(RECORDING.read_text())[name])
    actual = _flatten(results)
    differences = [
        f"{key}: Docker {expected.get(key)!r}, skiff {actual.get(key)!r}"
        for key in sorted(expected.keys() | actual.keys())
        if expected.get(key) != actual.get(key) and key.split()[-1] not in excused
    ]
    assert not differences, "\n".join([output, *differences])


def read_from_containerd(root: Path, image_id: str) -> Image:
    """Reads an image from the files in containerd's root directory."""
    content = root / "io.containerd.content.v1.content"
    for blob in content.glob("blobs/sha256/*"):
        try:
            manifest = json.loads(blob.read_bytes()) if blob.stat().st_size < 20_000 else {}
        except (ValueError, FileNotFoundError):
            continue
        if manifest.get("config", {}).get("digest") == image_id:
            layers = [(content / blob_path(layer["digest"])).read_bytes() for layer in manifest["layers"]]
            return json.loads((content / blob_path(image_id)).read_bytes()), layers
    raise AssertionError(f"containerd has no manifest for {image_id}")


def _flatten(results: list[Any]) -> Obj:
    flat = {}
    for number, result in enumerate(results, 1):
        if result == "failed":
            flat[f"step {number}"] = result
        else:
            flat |= {f"step {number} {tag} {key}": value for tag in result for key, value in result[tag].items()}
    return flat


def _write_files(directory: Path, files: Obj) -> None:
    for name, text in files.items():
        path = directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.unlink(missing_ok=True)
        if isinstance(text, dict):
            path.symlink_to(text["link"])
        elif text is not None:
            path.write_text(text)
            path.chmod(0o755 if text.startswith("#!") else 0o644)


def _snapshot(directory: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in directory.rglob("*") if path.is_file()}


def _describe(image: Image, random_values: list[str]) -> Obj:
    """Returns the settings, and the files that differ from the toolbox's."""
    config, layers = image
    settings = {key: value for key in _SETTINGS.split() if (value := config["config"].get(key))}
    settings["Env"] = sorted(settings.get("Env", ()))
    settings.setdefault("WorkingDir", "/")
    files = _files(layers)
    if "/bin/busybox" in files:
        files = dict.fromkeys(_toolbox_files(), "deleted") | files
    for path, value in files.items():
        if path.startswith("/random"):
            if value not in random_values:
                random_values.append(value)
            files[path] = f"random value {random_values.index(value) + 1}"
    unchanged = {path for path, value in files.items() if _toolbox_files().get(path) == value}
    return settings | {path: files[path] for path in files.keys() - unchanged - _MOUNT_POINTS}


@functools.cache
def _toolbox_files() -> dict[str, str]:
    return _files([layer_tar(toolbox_entries())])


def _files(layers: Iterable[bytes]) -> dict[str, str]:
    """Applies layers, and returns the mode, owner and content by path."""
    files: dict[str, str] = {}
    for layer in layers:
        added = {}
        with tarfile.open(fileobj=io.BytesIO(layer)) as archive:
            for member in archive:
                path = posixpath.normpath("/" + member.name.lstrip("/"))
                parent, name = posixpath.split(path)
                if name.startswith(".wh."):
                    removed = parent if name == ".wh..wh..opq" else posixpath.join(parent, name.removeprefix(".wh."))
                    files = {old: value for old, value in files.items() if not f"{old}/".startswith(f"{removed}/")}
                elif name:
                    added[path] = _describe_file(archive, member)
        files |= added
    return files


def _describe_file(archive: tarfile.TarFile, member: tarfile.TarInfo) -> str:
    if member.issym():
        return f"-> {member.linkname}"
    data = file.read() if (file := archive.extractfile(member)) else b"directory"
    content = data.decode() if len(data) < 200 else hashlib.sha256(data).hexdigest()[:12]
    return f"{member.mode & 0o7777:o} {member.uid}:{member.gid} {content}"
