"""Loads a Compose project. `docker-compose config` parses, interpolates, merges and normalizes its files."""

import functools
import hashlib
import json
import os
import re
import shutil
from collections.abc import Sequence
from dataclasses import dataclass, field
from graphlib import TopologicalSorter
from pathlib import Path
from typing import Any

from apimachinery import Obj
from component_base import subprocesses
from skiff.errors import CommandError

#: The limit of a Secret or ConfigMap.
MAX_FILE_BYTES = 1 << 20


@dataclass
class Project:
    """A Compose project, and the remarks that its conversion collects."""

    #: The Compose model in its long syntax, with absolute paths and without `$$` escapes.
    model: Obj
    #: The content of each used secret and config, by ("secrets" or "configs", name).
    contents: dict[tuple[str, str], bytes] = field(default_factory=dict)
    #: Keys without which the project would be wrong or less safe. Nothing is applied if there are any.
    errors: list[str] = field(default_factory=list)
    #: Keys that have no effect, or another one than in Docker.
    warnings: list[str] = field(default_factory=list)

    @property
    def namespace(self) -> str:
        return object_name(self.model["name"])

    @property
    def label(self) -> str:
        """The name as a label value. Unlike the namespace, it tells `my_app` from `my-app`."""
        return str(self.model["name"])[:63].strip("-_")

    @property
    def services(self) -> dict[str, Obj]:
        return dict(self.model.get("services") or {})

    def image(self, name: str) -> str:
        """Returns the image of a service."""
        return str(self.services[name].get("image") or f"skiff.local/{self.namespace}/{object_name(name)}")

    def dependencies(self, name: str) -> dict[str, Obj]:
        """Returns a service's depends_on, without optional services that are not enabled."""
        entries = self.services[name].get("depends_on", {})
        return {other: entry for other, entry in entries.items() if other in self.services}

    def must_complete(self, name: str) -> bool:
        """Returns whether another service waits until this one has exited."""
        conditions = [self.dependencies(other).get(name, {}).get("condition") for other in self.services]
        return "service_completed_successfully" in conditions

    def start_order(self) -> list[str]:
        """Returns the services, each after its dependencies. Docker Compose has rejected cycles."""
        return list(TopologicalSorter({name: self.dependencies(name) for name in self.services}).static_order())

    def bind_mounts(self) -> list[tuple[str, Obj]]:
        """Returns each bind mount with the name of its service."""
        mounts = [(name, mount) for name, service in self.services.items() for mount in service.get("volumes", ())]
        return [(name, mount) for name, mount in mounts if mount["type"] == "bind"]

    def require_supported(self) -> None:
        """Raises one CommandError with all errors."""
        if self.errors:
            lines = "".join(f"\n  {error}" for error in dict.fromkeys(self.errors))
            raise CommandError(f"nothing was applied; remove or override these keys of the Compose file:{lines}")


def object_name(name: str) -> str:
    """Returns a name as an RFC 1123 label. A long one is shortened, and ends with a hash."""
    label = re.sub(r"[^a-z0-9-]+", "-", name.lower()).strip("-")
    return label if len(label) <= 63 else f"{label[:54]}-{hashlib.sha256(name.encode()).hexdigest()[:8]}"


@functools.cache
def _compose_command() -> list[str]:
    found = ""
    for command in (["docker-compose"], ["docker", "compose"]):
        if path := shutil.which(command[0]):
            result = subprocesses.run([*command, "version", "--short"], capture_output=True, text=True, check=False)
            if result.stdout.startswith("1."):
                found = f" earlier in PATH than {path}, which is version {result.stdout.strip()}"
            elif not result.returncode:
                return command
    raise CommandError(
        f"reading Compose files needs Docker Compose 2 or newer{found}; install the package docker-compose (Debian 13, "
        "conda-forge) or docker-compose-v2 (Ubuntu). No Docker daemon is needed"
    )


def load(options: Sequence[str]) -> Project:
    """Loads the project that Docker Compose's global `options` select. Raises CommandError."""
    command = [*_compose_command(), *options, "config", "--format=json"]
    result = subprocesses.run(command, cwd=subprocesses.CURRENT_DIRECTORY, capture_output=True, text=True, check=False)
    messages = [re.sub(r'^time=.* msg="(.*)"$', r"\1", line).replace('\\"', '"') for line in result.stderr.splitlines()]
    if result.returncode:
        raise CommandError("cannot read the Compose file: " + "\n".join(messages))
    project = Project(_unescape(json.loads(result.stdout)), warnings=messages)
    for section in ("secrets", "configs"):
        for name in {use["source"] for service in project.services.values() for use in service.get(section, ())}:
            try:
                project.contents[section, name] = _content(project.model[section][name])
            except (OSError, ValueError) as error:
                project.errors.append(f"{section}.{name}: {error}")
    return project


def _unescape(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _unescape(item) for key, item in value.items()}
    if isinstance(value, list):
        return list(map(_unescape, value))
    return value.replace("$$", "$") if isinstance(value, str) else value


def _content(definition: Obj) -> bytes:
    if variable := definition.get("environment"):
        if variable not in os.environ:
            raise ValueError(f"the environment variable {variable} is not exported")
        return os.fsencode(os.environ[variable])
    if "file" not in definition:
        return str(definition.get("content", "")).encode()
    with Path(definition["file"]).open("rb") as file:
        content = file.read(MAX_FILE_BYTES + 1)
    if len(content) > MAX_FILE_BYTES:
        raise ValueError("the file is larger than 1 MiB; use a bind mount")
    return content
