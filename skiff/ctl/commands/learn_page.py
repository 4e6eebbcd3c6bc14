"""`learn page`: serves the dashboard locally, with lessons and a shell, which the cluster cannot provide.

The URL contains a secret, since any web page can send requests to localhost. This process handles `/learn/` and `/ui/`,
and proxies all other paths to the apiserver with the learner's credentials.
"""

import asyncio
import contextlib
import io
import json
import os
import re
import secrets
import subprocess
import sys
import tempfile
import termios
from functools import partial
from pathlib import Path
from typing import Any

import click
from websockets.asyncio.server import ServerConnection, unix_serve
from websockets.exceptions import ConnectionClosed

from apiserver.dashboard.middleware import page
from component_base.listening.guard import Guard
from component_base.listening.heads import HeadError
from component_base.listening.listener import start_stream_server
from component_base.tasks import first_of
from kubeclient.kubeconfig import KubeConfigError
from serving.byte_streams import CHUNK, dial_unix
from serving.http_proxy import proxy_request
from skiff.ctl.commands.learn import YES, Learner, again, confirm_cluster
from skiff.ctl.commands.port_forward import lead, read_request_head, reject
from skiff.ctl.options import command
from skiff.ctl.session import Session
from skiff.ctl.streams import RESIZE, STDIN, STDOUT, frame, parse
from skiff.learn.lesson import LESSONS_DIRECTORY, Lesson, course

#: Maximum bytes of buffered keyboard input. Like a terminal, the shell drops the excess.
MAX_UNREAD = 1 << 20
#: Any port, since an SSH tunnel may use another one.
_LOOPBACK = re.compile(rb"(127\.0\.0\.1|localhost|\[::1\])(:\d+)?")


@command("page", "")
@YES
async def page_command(session: Session, yes: bool) -> None:
    """Do the lessons in your browser, with a built-in terminal. Runs until Ctrl-C."""
    confirm_cluster(session, Learner(session), yes)
    secret = f"/{secrets.token_urlsafe(16)}"
    with tempfile.TemporaryDirectory() as directory:
        inner = f"{directory}/learn"
        async with unix_serve(
            partial(_talk, session), inner, select_subprotocol=lambda _, offered: next(iter(offered), None)
        ):
            server = start_stream_server(partial(_pass_on, session, secret, inner), "127.0.0.1", 0)
            click.echo("Open this address, and keep it secret: it gives a shell on this machine as your user,")
            click.echo("and your permissions in the cluster. Ctrl-C stops it.\n")
            click.echo(f"  http://127.0.0.1:{server.port}{secret}/ui/#!/learn")
            with contextlib.suppress(asyncio.CancelledError):
                await server.serve_forever()


def _is_same_origin(headers: dict[bytes, bytes]) -> bool:
    """Returns False for requests of other sites, also of one whose name resolves to loopback (DNS rebinding)."""
    host, origin = headers.get(b"host", b""), headers.get(b"origin")
    if not _LOOPBACK.fullmatch(host):
        return False
    if origin == b"null":  # what some browsers send under the page's referrer policy
        return headers.get(b"sec-fetch-site") == b"same-origin"
    return origin in (None, b"http://" + host)


async def _pass_on(
    session: Session, secret: str, inner: str, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, guard: Guard
) -> None:
    try:
        method, path, headers = await read_request_head(reader)
        if not _is_same_origin(headers):
            return reject(writer, 403, "this page only accepts requests from itself, at 127.0.0.1 or localhost")
        if not secrets.compare_digest(path[: len(secret) + 1].encode(), f"{secret}/".encode()):
            return reject(writer, 404, "404 page not found")
        guard.authenticate()
        path = path.removeprefix(secret)
        # Any page at this origin can use the shell, so only serve our own, never one from the cluster or its pods.
        if path.startswith("/ui/") or headers.get(b"sec-fetch-mode") == b"navigate":
            answer = page(method, path.removeprefix("/ui"), {})
            head = [*answer.headers, (b"content-length", b"%d" % len(answer.body)), (b"connection", b"close")]
            parts = [b"HTTP/1.1 %d " % answer.status, *map(b": ".join, head), b"", answer.body]
            writer.write(b"\r\n".join(parts))
            return writer.close()
        headers = {name: value for name, value in headers.items() if name not in (b"authorization", b"cookie")}
        if not path.startswith("/learn/"):
            return await lead(session, (reader, writer), method, path, headers)
        await proxy_request((reader, writer), await dial_unix(inner), method, path, "learn", headers.items())
    except HeadError as error:
        reject(writer, error.status, str(error))
    except (OSError, EOFError, ValueError, KubeConfigError):
        writer.close()


async def _talk(session: Session, browser: ServerConnection) -> None:
    """Runs each message as the arguments of a `learn` command, and responds with the new page state."""
    assert browser.request is not None
    if browser.request.path.startswith("/learn/shell"):
        return await _shell(browser)
    async for message in browser:
        told = {"said": "", "failed": False}
        if words := str(message).split():
            run = partial(subprocess.run, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
            done = await asyncio.to_thread(run, again(session, *words), text=True)
            told = {"said": done.stdout, "failed": done.returncode != 0}
        await browser.send(json.dumps({**_state(session), **told}))


def _state(session: Session) -> dict[str, Any]:
    learner = Learner(session)
    chapters = [
        [title, [[name, Lesson.read(LESSONS_DIRECTORY / name).title, name in learner.notes["done"]] for name in names]]
        for title, names in course()["chapters"].items()
    ]
    found = {"chapters": chapters, "next": learner.next}
    if learner.entry is None:
        return found
    lesson, (hints, left) = learner.lesson(), learner.hints()
    told = {"name": lesson.folder.name, "title": lesson.title, "task": lesson.task, **lesson.parts}
    return {**found, "lesson": told, "hints": hints, "left": len(left)}


async def _shell(browser: ServerConnection) -> None:
    """Serves the learner's shell over the `kubectl exec` channel protocol."""
    near, far = os.openpty()
    path = os.pathsep.join((os.environ["PATH"], str(Path(sys.executable).parent)))
    env = {**os.environ, "PATH": path, "TERM": "xterm-256color"}
    # Under `nohup`, the shell would ignore SIGHUP and outlive its terminal.
    command = ("env", "--default-signal=HUP", "setsid", "--ctty", os.environ.get("SHELL", "sh"))
    shell = await asyncio.create_subprocess_exec(*command, stdin=far, stdout=far, stderr=far, env=env)
    os.close(far)

    loop, printed = asyncio.get_running_loop(), asyncio.StreamReader()
    screen, _ = await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(printed), io.FileIO(near))
    keys, _ = await loop.connect_write_pipe(asyncio.Protocol, io.FileIO(os.dup(near), "w"))

    async def show() -> None:
        while data := await printed.read(CHUNK):
            await browser.send(frame(STDOUT, data))

    async def type_in() -> None:
        async for channel, data in (parse(message) async for message in browser):
            if channel == STDIN and keys.get_write_buffer_size() < MAX_UNREAD:
                keys.write(data)
            elif channel == RESIZE:
                size = json.loads(data)
                termios.tcsetwinsize(near, (size["Height"], size["Width"]))

    try:
        with contextlib.suppress(OSError, ConnectionClosed):  # a closed pty raises OSError; browsers may crash
            await first_of(show(), type_in())
    finally:
        # Closing the terminal ends its shell. A SIGHUP from here would be lost on a shell that is still starting.
        screen.close()
        if not keys.is_closing():
            keys.abort()
    await browser.close()
    await shell.wait()
