"""A Docker Engine of the tests' own with our shim on it, and the same CRI client as on the other runtimes."""

from __future__ import annotations

import os
import socket
import subprocess
from pathlib import Path

from cri_shim.docker.engine_api import DockerEngineClient
from cri_shim.docker.output import StreamDemuxer
from cri_shim.entry import load_into_docker
from cri_shim.images.builtin_images import toolbox_image
from tests.integration.cri_shim.node import Node


class DockerNode(Node):
    def __init__(self, directory: Path, *, subnet: int) -> None:
        super().__init__(directory, containerd_cri=False, subnet=subnet)
        self.docker_socket = directory / "docker.sock"
        self.tasks = directory / "run" / "containerd" / "daemon" / "io.containerd.runtime.v2.task" / "moby"

    def start_containerd(self) -> None:
        """Starts Docker, which starts a containerd of its own."""
        # --bridge=none would delete it: findings/docker/bridge-none-deletes-the-bridge-of-another-daemon.sh.
        assert "docker0" not in dict(socket.if_nameindex()).values(), "run `make test SUITE=docker`, which isolates it"
        command = [
            "dockerd",
            f"--data-root={self.directory / 'root'}",
            f"--exec-root={self.directory / 'run'}",
            f"--host=unix://{self.docker_socket}",
            f"--pidfile={self.directory / 'docker.pid'}",
            "--bridge=none",
            "--iptables=false",
            "--live-restore",
        ]
        # After a kill, its containerd may still be a zombie, which Docker 20.10 takes for a running one.
        (self.directory / "run" / "containerd" / "containerd.pid").unlink(missing_ok=True)
        with open(self.directory / "containerd.log", "ab") as log:
            self.containerd = subprocess.Popen(command, stdout=log, stderr=log)

    def engine_answers(self) -> bool:
        return os.path.exists(self.docker_socket)

    async def load_images(self) -> None:
        await load_into_docker(str(self.docker_socket), toolbox_image())

    async def containers(self) -> list[str]:
        listed = await DockerEngineClient(str(self.docker_socket)).call("GET", "/containers/json", {"all": 1})
        return [each["Id"] for each in listed]

    async def strays(self) -> list[str]:
        """Docker's volumes go with their containers; its layers are its own matter."""
        return [
            each["Name"]
            for each in (await DockerEngineClient(str(self.docker_socket)).call("GET", "/volumes"))["Volumes"] or ()
        ]

    async def kept_lines(self, container: str) -> int | None:
        """How many lines are in Docker's own log if it has cut one, which it does 10 s after a container's end if it is
        not done with writing; None if it has cut none.
        """
        if b"logs may be truncated" not in (self.directory / "containerd.log").read_bytes():
            return None
        frames, count = StreamDemuxer(), 0
        async for data in DockerEngineClient(str(self.docker_socket)).stream(
            "GET", f"/containers/{container}/logs", {"stdout": 1, "follow": 0}
        ):
            count += sum(text.count(b"\n") for _, text in frames.feed(data))
        return count

    async def has_ended(self, container: str) -> bool:
        inspected = await DockerEngineClient(str(self.docker_socket)).call("GET", f"/containers/{container}/json")
        return not inspected["State"]["Running"]

    def shim_command(self) -> list[str]:
        words = [word for word in super().shim_command() if not word.startswith("--runtime-handlers")]
        return [*words, f"--docker=unix://{self.docker_socket}"]
