"""The port that the scheduler and the controller manager share, configured by flags."""

import asyncio
import json
from pathlib import Path

import httpx
import pytest

from component_base.clock import SystemClock
from component_base.flags import FlagSet
from serving.component import add_common_flags, load_client, run_component, validate_leader_election
from tests.integration.ports import free_port


class ReviewServer:
    """Knows every token, and allows everything. `asked` has the last part of each path."""

    def __init__(self) -> None:
        self.asked: list[str] = []

    async def start(self, directory: Path, name: str) -> Path:
        """Returns a kubeconfig for it."""
        port = free_port()
        self.server = await asyncio.start_server(self._answer, "127.0.0.1", port)
        cluster = {"name": "c", "cluster": {"server": f"http://127.0.0.1:{port}"}}
        contexts = [{"name": "c", "context": {"cluster": "c", "user": ""}}]
        file = directory / name
        file.write_text(json.dumps({"clusters": [cluster], "contexts": contexts, "current-context": "c"}))
        return file

    async def _answer(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        head = await reader.readuntil(b"\r\n\r\n")
        self.asked.append(head.split()[1].decode().rpartition("/")[2])
        body = json.dumps({"status": {"authenticated": True, "user": {"username": "ann"}, "allowed": True}})
        writer.write(f"HTTP/1.1 201 Created\r\nConnection: close\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
        writer.close()


async def test_each_kubeconfig_is_used_for_its_purpose(tmp_path: Path) -> None:
    servers = {name: ReviewServer() for name in ("kubeconfig", "authentication-kubeconfig", "authorization-kubeconfig")}
    flags = FlagSet("part", "is a test")
    add_common_flags(flags, free_port(), "part")
    arguments = [f"--{name}={await server.start(tmp_path, name)}" for name, server in servers.items()]
    values = flags.parse([*arguments, "--authentication-skip-lookup", "--leader-elect=false"])
    stop = asyncio.Event()

    async def work() -> None:
        async with httpx.AsyncClient(verify=False, headers={"Authorization": "Bearer good"}) as client:
            response = await client.get(f"https://127.0.0.1:{values['secure-port']}/metrics")
        assert response.status_code == 200
        stop.set()

    clock = SystemClock()
    assert await run_component("part", values, load_client("part", values, "part"), clock, stop, work) == 0
    assert [server.asked for server in servers.values()] == [[], ["tokenreviews"], ["subjectaccessreviews"]]


def test_invalid_lease_durations_are_rejected(capsys: pytest.CaptureFixture[str]) -> None:
    flags = FlagSet("part", "is a test")
    add_common_flags(flags, free_port(), "part")
    for flag in ("retry-period=0s", "renew-deadline=20s"):
        with pytest.raises(SystemExit):
            flags.parse([f"--leader-elect-{flag}"], validate_leader_election)
        assert "--leader-elect-lease-duration must be longer" in capsys.readouterr().err
