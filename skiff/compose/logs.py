"""Prints the logs of a project's services. Unlike `skiffctl logs`, it follows them across restarts and new pods."""

import asyncio
from collections.abc import Callable, Sequence

import click

from apimachinery import Obj
from component_base.suggested_commands import shell_command
from component_base.task_groups import background_tasks
from kubeclient.request_errors import failures
from skiff.compose.objects import ProjectObjects, container_status, name_of, path_of, service_of
from skiff.ctl.commands.logs import print_log

POLL_SECONDS = 1.0


async def _started(objects: ProjectObjects, services: Sequence[str]) -> dict[str, tuple[Obj, str]]:
    """Returns the pod and a title such as `web-1` for each container that has a log, by container ID."""
    started = {}
    counts: dict[str, int] = {}
    for pod in await objects.pods(*services):
        service = service_of(pod)
        counts[service] = counts.get(service, 0) + 1
        status = container_status(pod)
        if status.get("containerID") and ("waiting" not in status["state"] or status.get("lastState")):
            started[status["containerID"]] = pod, f"{service}-{counts[service]}"
    return started


async def _print(objects: ProjectObjects, pod: Obj, title: str, parameters: dict[str, str]) -> None:
    query = {"container": container_status(pod)["name"], **parameters}
    await print_log(objects.client.stream(f"{path_of(pod)}/log", query), f"{title}  | ".encode() if title else b"")


async def show(objects: ProjectObjects, services: Sequence[str], parameters: dict[str, str], prefix: bool) -> None:
    """Prints the logs of `services`. `parameters` are PodLogOptions."""
    for pod, title in (await _started(objects, services)).values():
        if container_status(pod)["restartCount"]:
            command = shell_command("kubectl logs --previous", "-n", objects.project.namespace, name_of(pod))
            objects.project.warnings.append(f"{title} has restarted; `{command}` prints its earlier log")
        await _print(objects, pod, title if prefix else "", parameters)


async def follow(
    objects: ProjectObjects, services: Callable[[], Sequence[str]], parameters: dict[str, str], prefix: bool
) -> None:
    """Like `show`, until it is cancelled. A container that starts later is printed from its beginning."""

    async def stream(pod: Obj, title: str, query: dict[str, str]) -> None:
        try:
            await _print(objects, pod, title if prefix else "", {**query, "follow": "true"})
        except BrokenPipeError:
            raise
        except failures() as error:
            click.echo(f"warning: the log of {title} has ended: {error}", err=True)

    followed: set[str] = set()
    async with background_tasks() as start:
        while True:
            for container_id, (pod, title) in (await _started(objects, services())).items():
                if container_id not in followed:
                    followed.add(container_id)
                    start(stream(pod, title, parameters))
            parameters = {key: value for key, value in parameters.items() if key == "timestamps"}
            await asyncio.sleep(POLL_SECONDS)
