"""Serves a directory of log files to authorized readers, as upstream serves /var/log: listings and files.

Symlinks are followed only within that directory. Pods may write into it, and their symlinks could expose any file of
the host, so the check applies to the opened file, not to its name.
"""

import contextlib
import html
import os
import stat
from pathlib import Path
from typing import Any
from urllib.parse import quote

from fastapi import FastAPI
from fastapi.responses import FileResponse, HTMLResponse, RedirectResponse, Response

from serving.fastapi_factory import NOT_FOUND, error_response

SNIFF_BYTES = 512
TEXT_BYTES = frozenset(range(0x20, 0x100)) | frozenset(b"\t\n\f\r\x1b")


def add_log_file_routes(app: FastAPI, directory: Path) -> None:
    """Serves a directory at /logs/, with support for Range requests."""

    @app.api_route("/logs", methods=["GET", "HEAD"])
    @app.api_route("/logs/{name:path}", methods=["GET", "HEAD"])
    def show(name: str = "") -> Response:
        descriptor = _open_beneath(directory, name)
        if descriptor is None:
            return HTMLResponse(_listing_html("")) if not name else error_response(404, NOT_FOUND)
        fd_path = f"/proc/self/fd/{descriptor}"
        if not os.access(fd_path, os.R_OK):
            os.close(descriptor)
            return error_response(403, "403 Forbidden")
        if stat.S_ISREG(os.fstat(descriptor).st_mode):
            return _OpenFile(
                descriptor,
                path=fd_path,
                media_type=_sniff_content_type(fd_path),
                headers={"x-content-type-options": "nosniff"},
            )
        try:
            if name and not name.endswith("/"):
                return RedirectResponse(quote(name.rpartition("/")[2]) + "/", 301)
            with os.scandir(fd_path) as entries:
                names = sorted(entry.name + ("/" if entry.is_dir(follow_symlinks=False) else "") for entry in entries)
            return HTMLResponse(
                _listing_html("".join(f'<a href="{quote(name)}">{html.escape(name)}</a>\n' for name in names))
            )
        finally:
            os.close(descriptor)


class _OpenFile(FileResponse):
    """Closes its file descriptor after the response."""

    def __init__(self, descriptor: int, **options: Any) -> None:
        self._descriptor = descriptor
        super().__init__(**options)

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        try:
            await super().__call__(scope, receive, send)
        finally:
            os.close(self._descriptor)


def _open_beneath(directory: Path, name: str) -> int | None:
    """Opens a path within the log directory with O_PATH; it is opened for reading only after the check."""
    with contextlib.suppress(OSError, ValueError):
        descriptor = os.open(directory / name.lstrip("/"), os.O_PATH | os.O_CLOEXEC)
        real_path, mode = Path(os.readlink(f"/proc/self/fd/{descriptor}")), os.fstat(descriptor).st_mode
        if real_path.is_relative_to(directory.resolve()) and (stat.S_ISREG(mode) or stat.S_ISDIR(mode)):
            return descriptor
        os.close(descriptor)
    return None


def _sniff_content_type(path: str) -> str:
    """The media type: text or binary. Never HTML, since browsers would run the scripts in it."""
    with Path(path).open("rb") as file:
        return (
            "text/plain; charset=utf-8" if TEXT_BYTES.issuperset(file.read(SNIFF_BYTES)) else "application/octet-stream"
        )


def _listing_html(lines: str) -> str:
    return f'<!doctype html>\n<meta name="viewport" content="width=device-width">\n<pre>\n{lines}</pre>\n'
