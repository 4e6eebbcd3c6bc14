"""The FastAPI application of `learn page`: the dashboard's files, the lessons and a shell.

It authenticates nobody, so it listens on a private unix socket. `learn_page` checks each request and proxies it there.
"""

import asyncio
import contextlib
import io
import json
import os
import subprocess
import sys
import tempfile
import termios
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path
from typing import Any

from fastapi import FastAPI, WebSocket, WebSocketDisconnect
from uvicorn import Config
from uvicorn.protocols.http.httptools_impl import HttpToolsProtocol
from uvicorn.server import ServerState

from apiserver.dashboard import app as dashboard
from component_base import subprocesses
from component_base.async_subprocesses import start_subprocess
from component_base.portability import terminal_command
from component_base.tasks import wait_for_first
from kubeclient.websocket import RESIZE, STDIN, STDOUT, decode_channel_message, encode_channel_message
from serving.byte_streams import CHUNK
from skiff.ctl.commands.learn import Learner, learn_argv
from skiff.ctl.session import Session
from skiff.learn.lesson import LESSONS_DIRECTORY, Lesson, course

#: Maximum bytes of buffered keyboard input. Like a terminal, the shell drops the excess.
MAX_UNREAD = 1 << 20
#: How long shells and running commands get to exit.
_SHUTDOWN_SECONDS = 5.0


def create_app(session: Session) -> FastAPI:
    """Builds the dashboard's application, with the two WebSockets that its page *Learn* uses."""
    app = dashboard.create_app(with_login=False, client_for=lambda _: session.client)

    @app.websocket("/learn/talk")
    async def lessons(browser: WebSocket) -> None:
        with contextlib.suppress(WebSocketDisconnect):
            await _accept(browser)
            await _serve_lessons(session, browser)

    @app.websocket("/learn/shell")
    async def shell(browser: WebSocket) -> None:
        await _accept(browser)
        await _serve_shell(browser)

    return app


@contextlib.asynccontextmanager
async def serve_app(session: Session) -> AsyncIterator[str]:
    """Serves the web application of `skiffctl learn page` on a Unix socket that only the current user can reach, and
    yields the socket's path.
    """
    config = Config(create_app(session), log_config=None, access_log=False, proxy_headers=False)
    state = ServerState()  # uvicorn's `Server` would take over Ctrl-C
    with tempfile.TemporaryDirectory() as directory:
        path = f"{directory}/learn"
        server = await asyncio.get_running_loop().create_unix_server(lambda: HttpToolsProtocol(config, state, {}), path)
        try:
            yield path
        finally:
            server.close()
            for connection in list(state.connections):
                connection.transport.abort()
            if state.tasks:
                await asyncio.wait(state.tasks, timeout=_SHUTDOWN_SECONDS)


async def _accept(browser: WebSocket) -> None:
    await browser.accept(next(iter(browser.scope["subprotocols"]), None))


async def _serve_lessons(session: Session, browser: WebSocket) -> None:
    """Runs each message as the arguments of a `learn` command, and responds with the new page state."""
    async for message in browser.iter_text():
        outcome = {"said": "", "failed": False}
        if args := message.split():
            run = partial(subprocesses.run, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
            result = await asyncio.to_thread(run, learn_argv(session, *args), text=True, for_user=True)
            outcome = {"said": result.stdout, "failed": result.returncode != 0}
        await browser.send_json({**_page_state(session), **outcome})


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


async def _serve_shell(browser: WebSocket) -> None:
    """Serves the learner's shell over the `kubectl exec` channel protocol."""
    pty_master, pty_slave = os.openpty()
    path = os.pathsep.join((os.environ["PATH"], str(Path(sys.executable).parent)))
    env = {**os.environ, "PATH": path, "TERM": "xterm-256color"}
    command = terminal_command(os.environ.get("SHELL", "sh"))
    shell = await start_subprocess(command, stdin=pty_slave, stdout=pty_slave, stderr=pty_slave, env=env, for_user=True)
    os.close(pty_slave)

    loop = asyncio.get_running_loop()
    output = asyncio.StreamReader()
    screen, _ = await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(output), io.FileIO(pty_master))
    keys, _ = await loop.connect_write_pipe(asyncio.Protocol, io.FileIO(os.dup(pty_master), "w"))

    async def forward_output() -> None:
        while data := await output.read(CHUNK):
            await browser.send_bytes(encode_channel_message(STDOUT, data))

    async def forward_input() -> None:
        while (message := await browser.receive())["type"] == "websocket.receive":
            channel, data = decode_channel_message(message.get("bytes") or message.get("text") or "")
            if channel == STDIN and keys.get_write_buffer_size() < MAX_UNREAD:
                keys.write(data)
            elif channel == RESIZE:
                size = json.loads(data)
                termios.tcsetwinsize(pty_master, (size["Height"], size["Width"]))

    try:
        with contextlib.suppress(OSError, WebSocketDisconnect):  # a closed pty raises OSError; browsers may crash
            await wait_for_first(forward_output(), forward_input())
    finally:
        # Closing the terminal ends its shell. A SIGHUP from here would be lost on a shell that is still starting.
        screen.close()
        if not keys.is_closing():
            keys.abort()
    with contextlib.suppress(WebSocketDisconnect, RuntimeError):  # the browser may have closed it first
        await browser.close()
    await shell.wait()
