"""Runs commands in a service's container, or in a new pod like the service's."""

import io
from collections.abc import Sequence
from typing import IO

import click

from apimachinery import Obj
from cri_shim.images.builtin_images import TOOLBOX_IMAGE
from skiff.compose.documents import Document, pod_of
from skiff.compose.networking import network_labels
from skiff.compose.objects import ProjectObjects, path_of
from skiff.compose.project import Project
from skiff.ctl.session import Session
from skiff.ctl.streams import StreamOptions, run_remote_stream
from skiff.errors import CommandError

_TOOLBOX = "/.skiff-toolbox"
#: Idles, and passes SIGTERM on to the command.
_IDLE = f"trap 'kill -TERM -1; {_TOOLBOX}/bin/sleep 1; exit' TERM; {_TOOLBOX}/bin/sleep 365d & wait"


async def in_pod(
    session: Session, pod: Obj, command: Sequence[str], tty: bool = False, data: IO[bytes] | None = None
) -> int:
    """Runs a command with this process's streams, and returns its exit code. `data` replaces stdin."""
    options = StreamOptions(stdin=True, stderr=not tty, tty=tty)
    query = options.query(pod["spec"]["containers"][0]["name"], command)
    code, message = await run_remote_stream(session, f"{path_of(pod)}/exec?{query}", options, data=data)
    if message and not message.startswith("command "):  # that one only repeats the exit code
        click.echo(f"skiff: {message}", err=True)
    return code


async def check_in_pod(session: Session, pod: Obj, command: Sequence[str], data: IO[bytes] | None = None) -> None:
    """Runs a command without this process's stdin. Raises CommandError if it fails."""
    if code := await in_pod(session, pod, command, data=data or io.BytesIO()):
        raise CommandError(f"{command[0]} exited with {code}")


def command_line(project: Project, name: str) -> list[str]:
    """Returns a service's entrypoint and command, with the image's as defaults. Raises CommandError."""
    entrypoint, command = (project.services[name].get(key) for key in ("entrypoint", "command"))
    if entrypoint is None:
        if not project.knows_image(name):
            raise CommandError(
                f"the ENTRYPOINT of {project.image(name)} is unknown; pass --entrypoint, which may be ''"
            )
        config = project.image_config(name)
        entrypoint, command = config.get("Entrypoint") or [], command or config.get("Cmd")
    words = [*(() if entrypoint == [""] else entrypoint), *(command or ())]
    if not words:
        raise CommandError(f"service {name} has no command; pass one")
    return words


async def in_new_pod(session: Session, objects: ProjectObjects, workload: Document, tty: bool) -> int:
    """Runs a service's command in a one-off pod, and returns its exit code.

    The container idles, and the command runs by exec. An attach would miss its first output, and the log mixes stdout
    and stderr.
    """
    name = workload.service
    command = command_line(objects.project, name)
    spec = pod_of(workload.manifest)
    container = spec["containers"][0]
    for key in ("args", "readinessProbe", "restartPolicy", "restartPolicyRules"):
        container.pop(key, None)
    container["command"] = [f"{_TOOLBOX}/bin/sh", "-c", _IDLE]
    container.setdefault("volumeMounts", []).append({"name": "skiff-toolbox", "mountPath": _TOOLBOX})
    source = {"reference": TOOLBOX_IMAGE, "pullPolicy": "IfNotPresent"}
    spec.setdefault("volumes", []).append({"name": "skiff-toolbox", "image": source})
    async with objects.one_off_pod(name, spec, network_labels(objects.project, name)) as pod:
        await objects.wait_for_phase(pod, "Running", f"start {name}")
        return await in_pod(session, pod, command, tty)
