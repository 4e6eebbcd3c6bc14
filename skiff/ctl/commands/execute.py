"""`exec` runs a command in a container, optionally with this terminal, and ends with its exit code. `attach` connects
to the streams of a container's main process.
"""

import asyncio
import sys
from collections.abc import Sequence
from functools import partial
from typing import Any

import click

from apimachinery import Obj
from apimachinery.errors import StatusError
from skiff.ctl.failures import CommandError
from skiff.ctl.options import command, names
from skiff.ctl.pods import container_named, containers, pod_named
from skiff.ctl.session import Session
from skiff.ctl.streams import StreamOptions, run_remote_stream
from skiff.ctl.targets import ObjectTarget, versions


@command("exec", "container streams")
@click.argument("words", nargs=-1, shell_complete=names("pods"), metavar="POD | TYPE/NAME -- COMMAND [ARGUMENT…]")
@click.option("--pod-running-timeout", default="1m", hidden=True)
async def exec_command(session: Session, words: tuple[str, ...], container: str, **given: Any) -> int:
    """Run a command in a container.

    \b
    skiffctl exec hello-1 -- ls /
    skiffctl exec -it deploy/hello -c web -- sh
    """
    if not words:
        raise CommandError("pod, type/name or --filename must be specified")
    dashed: int = click.get_current_context().meta["skiff.dashed"]
    if len(words) < 2 or dashed == len(words):
        raise CommandError("you must specify at least one command for the container")
    if not dashed:
        raise CommandError("exec [POD] [COMMAND] is not supported anymore. Use exec [POD] -- [COMMAND] instead")
    pod = await pod_named(session, words[0])
    phase = (pod.get("status") or {}).get("phase")
    if phase in ("Succeeded", "Failed"):
        raise CommandError(f"cannot exec into a container in a completed pod; current phase is {phase}")
    name = container_named(pod, container, given["quiet"])
    return await _connected(session, pod, "exec", name, given, words[1:])


@command("attach", "container streams")
@click.argument("word", shell_complete=names("pods"), metavar="POD | TYPE/NAME")
@click.option("--pod-running-timeout", default="1m", hidden=True)
async def attach_command(session: Session, word: str, container: str, **given: Any) -> int:
    """Attach to a running container."""
    pod = await pod_named(session, word)
    return await _attached(session, pod, container_named(pod, container, given["quiet"]), given)


async def wait_and_attach(
    session: Session, target: ObjectTarget, name: str, given: Obj, limit: float | None = None
) -> None:
    """Waits for a container to start, prints its output so far, and attaches to it."""
    pod: Obj | None = {}
    state: Obj = {}
    async with asyncio.timeout(limit):
        async for pod in versions(session, target):
            if pod is None:
                raise CommandError(f"pod {target.name} was deleted")
            status = pod.get("status") or {}
            every = [*status.get("containerStatuses", ()), *status.get("ephemeralContainerStatuses", ())]
            state = next((one["state"] for one in every if one["name"] == name), {})
            if "running" in state or "terminated" in state:
                break
            if (waits := (state.get("waiting") or {}).get("message")) and not given["quiet"]:
                session.warn(f"container {name}: {waits}")
    log = partial(session.client.get_bytes, f"{target.path}/log", {"container": name}, "*/*")
    click.echo(before := await log(), nl=False)
    if pod and "running" in state:
        try:
            await _attached(session, pod, name, given)
        except StatusError:  # it has exited meanwhile
            click.echo((await log())[len(before) :], nl=False)


async def _attached(session: Session, pod: Obj, name: str, given: Obj) -> int:
    """Returns when the process ends or the client disconnects."""
    has_terminal = bool(containers(pod)[name].get("tty"))
    if given["tty"] and not has_terminal:
        given = given | {"tty": False}
        if not given["quiet"]:
            click.echo(f"error: Unable to use a TTY - container {name} did not allocate one", err=True)
    return await _connected(session, pod, "attach", name, given, stderr=not has_terminal)


async def _connected(
    session: Session, pod: Obj, kind: str, container: str, given: Obj, words: Sequence[str] = (), stderr: bool = True
) -> int:
    stdin, tty, quiet = given["stdin"], given["tty"] and given["stdin"], given["quiet"]
    if tty and not sys.stdin.isatty():
        tty = False
        if not quiet:
            click.echo("Unable to use a TTY - input is not a terminal or the right kind of file", err=True)
    if kind == "attach" and not quiet:
        click.echo("If you don't see a command prompt, try pressing enter.", err=True)
    stream_options = StreamOptions(stdin=stdin, stderr=stderr and not tty, tty=tty)
    metadata = pod["metadata"]
    query = stream_options.query(container, words)
    path = f"/api/v1/namespaces/{metadata['namespace']}/pods/{metadata['name']}/{kind}?{query}"
    code, message = await run_remote_stream(session, path, stream_options)
    if message and not quiet:
        click.echo(message if message.startswith("command ") else f"error: {message}", err=True)
    return code
