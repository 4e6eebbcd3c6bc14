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

from apiserver.dashboard.middleware import serve_page
from component_base.listening.guard import Guard
from component_base.listening.heads import HeadError
from component_base.listening.listener import start_stream_server
from component_base.tasks import first_of
from kubeclient.kubeconfig import KubeConfigError
from serving.byte_streams import CHUNK, dial_unix
from serving.http_proxy import proxy_request
from skiff.ctl.commands.learn import YES, Learner, confirm_cluster, learn_argv
from skiff.ctl.commands.port_forward import proxy_to_apiserver, read_request_head, reject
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
        socket_path = f"{directory}/learn"
        async with unix_serve(
            partial(_handle_websocket, session),
            socket_path,
            select_subprotocol=lambda _, offered: next(iter(offered), None),
        ):
            server = start_stream_server(partial(_route_request, session, secret, socket_path), "127.0.0.1", 0)
            click.echo("Open this address, and keep it secret: it gives a shell on this machine as your user,")
            click.echo("and your permissions in the cluster. Ctrl-C stops it.\n")
            click.echo(f"  http://127.0.0.1:{server.port}{secret}/ui/#!/learn")
            with contextlib.suppress(asyncio.CancelledError):
                await server.serve_forever()


def _is_same_origin(headers: dict[bytes, bytes]) -> bool:
    """Returns False for requests of other sites, also of one whose name resolves to loopback (DNS rebinding)."""
    host = headers.get(b"host", b"")
    origin = headers.get(b"origin")
    if not _LOOPBACK.fullmatch(host):
        return False
    if origin == b"null":  # what some browsers send under the page's referrer policy
        return headers.get(b"sec-fetch-site") == b"same-origin"
    return origin in (None, b"http://" + host)


async def _route_request(
    session: Session,
    secret: str,
    socket_path: str,
    reader: asyncio.StreamReader,
    writer: asyncio.StreamWriter,
    guard: Guard,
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
            response = serve_page(method, path.removeprefix("/ui"), {})
            head = [*response.headers, (b"content-length", b"%d" % len(response.body)), (b"connection", b"close")]
            parts = [b"HTTP/1.1 %d " % response.status, *map(b": ".join, head), b"", response.body]
            writer.write(b"\r\n".join(parts))
            return writer.close()
        headers = {name: value for name, value in headers.items() if name not in (b"authorization", b"cookie")}
        if not path.startswith("/learn/"):
            return await proxy_to_apiserver(session, (reader, writer), method, path, headers)
        await proxy_request((reader, writer), await dial_unix(socket_path), method, path, "learn", headers.items())
    except HeadError as error:
        reject(writer, error.status, str(error))
    except (OSError, EOFError, ValueError, KubeConfigError):
        writer.close()


async def _handle_websocket(session: Session, browser: ServerConnection) -> None:
    """Runs each message as the arguments of a `learn` command, and responds with the new page state."""
    assert browser.request is not None
    if browser.request.path.startswith("/learn/shell"):
        return await _serve_shell(browser)
    async for message in browser:
        outcome = {"said": "", "failed": False}
        if args := str(message).split():
            run = partial(subprocess.run, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
            result = await asyncio.to_thread(run, learn_argv(session, *args), text=True)
            outcome = {"said": result.stdout, "failed": result.returncode != 0}
        await browser.send(json.dumps({**_page_state(session), **outcome}))


def _page_state(session: Session) -> dict[str, Any]:
    learner = Learner(session)
    chapters = [
        [
            title,
            [[name, Lesson.read(LESSONS_DIRECTORY / name).title, name in learner.progress["done"]] for name in names],
        ]
        for title, names in course()["chapters"].items()
    ]
    state = {"chapters": chapters, "next": learner.next}
    if learner.entry is None:
        return state
    lesson, (hints, remaining) = learner.lesson(), learner.hints()
    details = {"name": lesson.directory.name, "title": lesson.title, "task": lesson.task, **lesson.parts}
    return {**state, "lesson": details, "hints": hints, "left": len(remaining)}


async def _serve_shell(browser: ServerConnection) -> None:
    """Serves the learner's shell over the `kubectl exec` channel protocol."""
    pty_master, pty_slave = os.openpty()
    path = os.pathsep.join((os.environ["PATH"], str(Path(sys.executable).parent)))
    env = {**os.environ, "PATH": path, "TERM": "xterm-256color"}
    # Under `nohup`, the shell would ignore SIGHUP and outlive its terminal.
    command = ("env", "--default-signal=HUP", "setsid", "--ctty", os.environ.get("SHELL", "sh"))
    shell = await asyncio.create_subprocess_exec(*command, stdin=pty_slave, stdout=pty_slave, stderr=pty_slave, env=env)
    os.close(pty_slave)

    loop = asyncio.get_running_loop()
    output = asyncio.StreamReader()
    screen, _ = await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(output), io.FileIO(pty_master))
    keys, _ = await loop.connect_write_pipe(asyncio.Protocol, io.FileIO(os.dup(pty_master), "w"))

    async def forward_output() -> None:
        while data := await output.read(CHUNK):
            await browser.send(frame(STDOUT, data))

    async def forward_input() -> None:
        async for channel, data in (parse(message) async for message in browser):
            if channel == STDIN and keys.get_write_buffer_size() < MAX_UNREAD:
                keys.write(data)
            elif channel == RESIZE:
                size = json.loads(data)
                termios.tcsetwinsize(pty_master, (size["Height"], size["Width"]))

    try:
        with contextlib.suppress(OSError, ConnectionClosed):  # a closed pty raises OSError; browsers may crash
            await first_of(forward_output(), forward_input())
    finally:
        # Closing the terminal ends its shell. A SIGHUP from here would be lost on a shell that is still starting.
        screen.close()
        if not keys.is_closing():
            keys.abort()
    await browser.close()
    await shell.wait()
