"""Builds, pulls and reads the images of a Compose project with `skiff image`."""

import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Callable, Collection
from pathlib import Path

from apimachinery import Obj
from component_base import subprocesses
from component_base.suggested_commands import shell_command
from cri_shim.images.image_refs import LOCAL_DOMAIN, parse_reference
from skiff.compose.project import Project
from skiff.compose.target import Target
from skiff.errors import CommandError


def build_all(
    project: Project, names: Collection[str], target: Target, report: Callable[[str], None], quiet: bool = False
) -> None:
    """Builds the images of the services `names`, once for equal `build` sections. Raises CommandError.

    With `quiet`, a build that succeeds prints only its warnings.
    """
    groups: dict[str, list[str]] = {}
    for name in project.start_order():
        if name in names and "build" in project.services[name]:
            groups.setdefault(json.dumps(project.services[name]["build"], sort_keys=True), []).append(name)
    for group in groups.values():
        report(f"building {', '.join(group)}")
        build = project.services[group[0]]["build"]
        tags = dict.fromkeys([*map(project.image, group), *build.get("tags", ())])
        with tempfile.NamedTemporaryFile("w", prefix="Dockerfile-") as inline:
            dockerfile = Path(build["context"], build.get("dockerfile", "Dockerfile"))
            if "dockerfile_inline" in build:
                print(build["dockerfile_inline"], file=inline, flush=True)
                dockerfile = Path(inline.name)
            flags = *(f"--tag={tag}" for tag in tags), f"--file={dockerfile}", *build_options(project, build)
            arguments = "build", "--no-restart-hints", *flags, build["context"]
            _skiff_image(target, *arguments, variables=project.variables, quiet=quiet)


def read_all(project: Project, target: Target, report: Callable[[str], None]) -> None:
    """Pulls images as `pull_policy` says, and sets `project.images`. Raises CommandError if a built one is missing.

    Other failures are not final: the kubelet may have credentials, or copy the image from another node.
    """
    built = {project.image(name) for name, service in project.services.items() if "build" in service}
    try:
        found = _find(project, target)
    except CommandError:
        if built:
            raise
        return
    pulls = set()
    for name, service in project.services.items():
        policy = service.get("pull_policy")
        if policy == "always" or (name not in found and policy != "never"):
            pulls.add(project.image(name))
    for image in sorted(pulls - built):
        if not image.startswith(f"{LOCAL_DOMAIN}/"):
            report(f"pulling {image}")
            try:
                _skiff_image(target, "pull", "--", image)
            except CommandError:
                project.warnings.append(f"{image} could not be pulled; a copy on the node may be outdated")
    project.images = _find(project, target) if pulls else found
    if missing := built - set(map(project.image, project.images)):
        raise CommandError(f"the node lacks {', '.join(sorted(missing))}; run `skiff compose build`")


def _find(project: Project, target: Target) -> dict[str, Obj]:
    """Returns the node's images by service."""
    items = json.loads(_skiff_image(target, "list", "--output=json"))["items"]
    by_name = {name: item for item in items for name in (*item["repoTags"], *item["repoDigests"])}
    found = {}
    for name in project.services:
        try:
            reference = parse_reference(project.image(name))
        except ValueError as error:
            project.errors.append(f"services.{name}.image: {error}")
            continue
        if item := by_name.get(f"{reference.name}@{reference.digest}" if reference.digest else str(reference)):
            found[name] = item
    return found


def build_keys(service: Obj) -> Obj:
    """Returns the part of a service that a build uses."""
    return {key: service[key] for key in ("build", "image") if key in service}


def build_options(project: Project, build: Obj) -> list[str]:
    """Returns the options of `skiff image build` for a service's `build` section."""
    options = [
        f"--{flag}={name}={value}"
        for key, flag in (("args", "build-arg"), ("labels", "label"), ("additional_contexts", "build-context"))
        for name, value in build.get(key, {}).items()
        if value is not None
    ]
    options += [flag for key, flag in (("no_cache", "--no-cache"), ("pull", "--pull")) if build.get(key)]
    if "target" in build:
        options.append(f"--target={build['target']}")
    for use in build.get("secrets", ()):
        secret = project.model["secrets"][use["source"]]
        source = f"src={secret['file']}" if "file" in secret else f"env={secret['environment']}"
        options.append(f"--secret=id={use.get('target') or use['source']},{source}")
    return options


def _skiff_image(target: Target, *arguments: str, variables: dict[str, str] | None = None, quiet: bool = False) -> str:
    environment = os.environ | (variables or {})
    if target.rootless:
        environment["SKIFF_STATE_DIR"] = str(target.rootless.path)
    command = subprocesses.python_command("skiff", "image", *arguments)
    result = subprocesses.run(
        command,
        env=environment,
        cwd=subprocesses.CURRENT_DIRECTORY,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE if quiet else None,
        text=True,
        errors="replace",
        check=False,
    )
    for line in (result.stderr or "").splitlines():
        if result.returncode or line.startswith("warning"):
            print(line, file=sys.stderr)
    if result.returncode:
        raise CommandError(f"`{shell_command('skiff image', arguments[0])}` failed, so no service was changed")
    return str(result.stdout)
