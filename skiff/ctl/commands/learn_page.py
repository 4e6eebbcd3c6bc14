"""`learn page`: serves the dashboard locally, with lessons and a shell, which the cluster cannot provide.

The URL contains a secret, since any web page can send requests to localhost. `learn_app` handles `/learn/` and `/ui/`;
all other paths go to the apiserver with the learner's credentials.
"""

import asyncio
import contextlib
import re
import secrets
from functools import partial

import click

from component_base.listening.connection_guard import ConnectionGuard
from component_base.listening.listener import start_stream_server
from component_base.listening.request_headers import InvalidRequestHeadError
from kubeclient.kubeconfig import KubeConfigError
from serving.byte_streams import dial_unix
from serving.http_proxy import proxy_request
from skiff.ctl.commands.learn import YES, Learner, confirm_lessons_in_remote_cluster
from skiff.ctl.commands.port_forward import proxy_to_apiserver, read_request_head, send_error_and_close
from skiff.ctl.options import command
from skiff.ctl.session import Session

#: Any port, since an SSH tunnel may use another one.
_LOOPBACK = re.compile(rb"(127\.0\.0\.1|localhost|\[::1\])(:\d+)?")


@command("page", "")
@click.option(
    "--address",
    type=click.Choice(["127.0.0.1", "0.0.0.0"]),
    default="127.0.0.1",
    show_default=True,
    help="Address to listen on; 0.0.0.0 in a container.",
)
@click.option("--port", type=click.IntRange(0, 65535), default=0, help="Port to listen on. Default: a free one.")
@YES
async def page_command(session: Session, address: str, port: int, yes: bool) -> None:
    """Do the lessons in your browser, with a built-in terminal. Runs until Ctrl-C."""
    from skiff.ctl.commands.learn_app import serve_app  # other commands start without FastAPI

    confirm_lessons_in_remote_cluster(session, Learner(session), yes)
    secret = f"/{secrets.token_urlsafe(16)}"
    async with serve_app(session) as socket_path:
        server = start_stream_server(partial(_route_request, session, secret, socket_path), address, port)
        if address != "127.0.0.1":
            click.echo("Warning: this port has no TLS; publish it only on the host's 127.0.0.1.", err=True)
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
    guard: ConnectionGuard,
) -> None:
    try:
        method, path, headers = await read_request_head(reader)
        if not _is_same_origin(headers):
            return send_error_and_close(
                writer, 403, "this page only accepts requests from itself, at 127.0.0.1 or localhost"
            )
        if not secrets.compare_digest(path[: len(secret) + 1].encode(), f"{secret}/".encode()):
            return send_error_and_close(writer, 404, "404 page not found")
        guard.authenticate()
        path = path.removeprefix(secret)
        # Any page at this origin can use the shell, so only serve our own, never one from the cluster or its pods.
        is_local = path.startswith(("/ui/", "/learn/")) or headers.get(b"sec-fetch-mode") == b"navigate"
        headers = {name: value for name, value in headers.items() if name not in (b"authorization", b"cookie")}
        if not is_local:
            return await proxy_to_apiserver(session, (reader, writer), method, path, headers)
        await proxy_request((reader, writer), await dial_unix(socket_path), method, path, "learn", headers.items())
    except InvalidRequestHeadError as error:
        send_error_and_close(writer, error.status, str(error))
    except (OSError, EOFError, ValueError, KubeConfigError):
        writer.close()
