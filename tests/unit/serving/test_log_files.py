"""A log directory, and the error pages of FastAPI applications: what a client sees, and what it must not see."""

from __future__ import annotations

import os
from pathlib import Path

import httpx
import pytest

from serving.fastapi_factory import create_fastapi_app
from serving.log_files import add_log_file_routes
from tests.support.open_files import open_files


@pytest.fixture
def log_dir(tmp_path: Path) -> Path:
    logs = tmp_path / "log"
    (logs / "pods" / "a:b").mkdir(parents=True)
    (logs / "containers").mkdir()
    (logs / "pods" / "a:b" / "0.log").write_text("line 1\nline 2\n")
    (logs / "pods" / "<i>").write_bytes(b"\x00\x01")
    (logs / "containers" / "web.log").symlink_to(logs / "pods" / "a:b" / "0.log")
    (tmp_path / "secret").write_text("secret")
    (logs / "way-out").symlink_to(tmp_path / "secret")
    (logs / "way-up").symlink_to(tmp_path)
    os.mkfifo(logs / "pipe")
    return logs


async def send_request(directory: Path, path: str, **headers: str) -> httpx.Response:
    app = create_fastapi_app("test")
    add_log_file_routes(app, directory)
    async with httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="http://x") as client:
        return await client.get(path, headers=headers)


async def test_serves_directories_and_files(log_dir: Path) -> None:
    top = await send_request(log_dir, "/logs/")
    assert '<a href="containers/">containers/</a>\n' in top.text
    assert '<a href="%3Ci%3E">&lt;i&gt;</a>' in (await send_request(log_dir, "/logs/pods/")).text
    led = await send_request(log_dir, "/logs/pods")
    assert (led.status_code, led.headers["location"]) == (301, "pods/")
    file = await send_request(log_dir, "/logs/containers/web.log")
    assert (file.text, file.headers["content-type"]) == ("line 1\nline 2\n", "text/plain; charset=utf-8")
    end = await send_request(log_dir, "/logs/containers/web.log", Range="bytes=-7")
    assert (end.status_code, end.text) == (206, "line 2\n")
    assert (await send_request(log_dir, "/logs/pods/%3Ci%3E")).headers["content-type"] == "application/octet-stream"


@pytest.mark.parametrize("name", ["way-out", "way-up/secret", "way-up/", "pipe", "none", "%2e%2e/secret", "a%00b"])
async def test_path_traversal_is_denied(log_dir: Path, name: str) -> None:
    response = await send_request(log_dir, f"/logs/{name}")
    assert (response.status_code, response.text) == (404, "404 page not found\n")
    assert open_files(log_dir.parent) == []


async def test_errors_are_plain_text() -> None:
    app = create_fastapi_app("test")
    app.get("/version")(lambda: {})
    transport = httpx.ASGITransport(app)
    async with httpx.AsyncClient(transport=transport, base_url="http://x") as client:
        missing, wrong = await client.get("/nowhere"), await client.post("/version")
    assert (missing.status_code, missing.text) == (404, "404 page not found\n")
    assert (wrong.status_code, wrong.text, wrong.headers["allow"]) == (405, "405: Method Not Allowed", "GET")
