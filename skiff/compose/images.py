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
from component_base.durability import write_private
from component_base.suggested_commands import shell_command
from cri_shim.images.image_refs import LOCAL_DOMAIN, parse_reference
from skiff.compose.definition import PinnedPaths
from skiff.compose.prerequisites import build_problems
from skiff.compose.project import Project, limited
from skiff.compose.target import Target
from skiff.errors import CommandError
from skiff.prerequisites import require


def build_all(
    project: Project,
    names: Collection[str],
    target: Target,
    report: Callable[[str], None],
    quiet: bool = False,
    pinned: PinnedPaths | None = None,
) -> None:
    """Builds the images of the services `names`, once for equal `build` sections. Raises CommandError.

    With `quiet`, a build that succeeds prints only its warnings. With `pinned`, a symbolic link that replaces a
    context or a secret's file fails the build, even if it appears after the build has begun.
    """
    groups: dict[str, list[str]] = {}
    for name in project.start_order():
        if name in names and "build" in project.services[name]:
            groups.setdefault(json.dumps(project.services[name]["build"], sort_keys=True), []).append(name)
    if groups:  # `skiff image` would suggest to repeat its own command line, not the user's
        require(build_problems(target))
    for group in groups.values():
        report(f"building {', '.join(group)}")
        build = project.services[group[0]]["build"]
        tags = dict.fromkeys([*map(project.image, group), *build.get("tags", ())])
        with tempfile.TemporaryDirectory(prefix="skiff-build-") as directory:
            dockerfile = Path(build["context"], build.get("dockerfile", "Dockerfile"))
            if "dockerfile_inline" in build:
                dockerfile = Path(directory, "Dockerfile")
                write_private(dockerfile, f"{build['dockerfile_inline']}\n".encode())
            flags = ["--no-restart-hints", *(f"--tag={tag}" for tag in tags), f"--file={dockerfile}"]
            secrets = project.model.get("secrets", {})
            if pinned:
                build, secrets = _pin_contexts(build, pinned), _copy_secrets(build, secrets, pinned, Path(directory))
                flags.append("--no-context-symlinks")
            flags += build_options(build, secrets)
            _skiff_image(target, "build", *flags, build["context"], variables=project.variables, quiet=quiet)


def _pin_contexts(build: Obj, pinned: PinnedPaths) -> Obj:
    """Returns a `build` section whose directories have paths without symbolic links."""
    contexts = dict(build.get("additional_contexts", {}))
    for name, source in contexts.items():
        if source.startswith("/"):
            contexts[name] = str(pinned.real(Path(source)))
    return build | {"context": str(pinned.real(Path(build["context"]))), "additional_contexts": contexts}


def _copy_secrets(build: Obj, secrets: Obj, pinned: PinnedPaths, directory: Path) -> Obj:
    """Returns the section `secrets`, with copies in `directory` for the files of this build. Raises CommandError."""
    copies = dict(secrets)
    for index, use in enumerate(build.get("secrets", ())):
        if file := secrets[use["source"]].get("file"):
            copy = directory / f"secret-{index}"
            try:
                write_private(copy, limited(pinned.read(Path(file))))
            except (OSError, ValueError) as error:
                raise CommandError(f"secrets.{use['source']}: {error}") from error
            copies[use["source"]] = {"file": str(copy)}
    return copies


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


def to_build(project: Project, requested: Collection[str], target: Target) -> set[str]:
    """Returns `requested`, and the services that Docker builds unasked: for a missing image or `pull_policy: build`."""
    others = {name for name, service in project.services.items() if "build" in service and name not in requested}
    found = _find(project, target) if others else {}
    needed = {name for name in others if name not in found or project.services[name].get("pull_policy") == "build"}
    return {*requested, *needed}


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


def build_options(build: Obj, secrets: Obj) -> list[str]:
    """Returns the options of `skiff image build` for a service's `build` section and the project's `secrets`."""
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
        secret = secrets[use["source"]]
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
