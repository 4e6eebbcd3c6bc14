"""A containerd for the tests, with our shim or with containerd's own CRI plugin, and a CRI client for it."""

from __future__ import annotations

import asyncio
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from component_base.http2.channel import Http2Channel
from component_base.mounting import unmount
from component_base.rpc import RUNTIME_MESSAGE_BYTES, RpcError
from cri_shim.containerd_client import ContainerdClient
from cri_shim.containerd_config import containerd_config
from cri_shim.images.builtin_images import TOOLBOX_IMAGE
from cri_shim.images.image_store import open_images
from cri_shim.settings import NAMESPACE
from skiff_pb.containerd import containerd_pb2 as pb
from skiff_pb.cri import runtime_pb2 as cri
from tests.support.waiting import until

ROOT = Path(__file__).resolve().parents[3]
RUNTIME = cri.DESCRIPTOR.services_by_name["RuntimeService"]
IMAGES = cri.DESCRIPTOR.services_by_name["ImageService"]


class Node:
    """Directories, processes and a CRI client."""

    def __init__(self, directory: Path, *, containerd_cri: bool, subnet: int) -> None:
        self.directory = directory
        self.containerd_cri = containerd_cri
        self.subnet = subnet
        self.bridge = f"skt{subnet}"
        self.containerd_socket = directory / "containerd.sock"
        self.socket = self.containerd_socket if containerd_cri else directory / "cri.sock"
        self.containerd: subprocess.Popen[bytes] | None = None
        self.shim: subprocess.Popen[bytes] | None = None
        self._channel: Http2Channel | None = None
        self.pods = 0
        self.registry_hosts = directory / "certs.d"
        #: containerd's directories of running containers.
        self.tasks = directory / "run" / "io.containerd.runtime.v2.task" / "k8s.io"

    def prepare(self) -> None:
        conf = self.directory / "cni"
        conf.mkdir(parents=True)
        network = {
            "cniVersion": "0.4.0",
            "name": f"test{self.subnet}",
            "plugins": [
                {
                    "type": "bridge",
                    "bridge": self.bridge,
                    "isGateway": True,
                    "hairpinMode": True,
                    "ipam": {
                        "type": "host-local",
                        "dataDir": str(self.directory / "ipam"),
                        "ranges": [[{"subnet": f"10.213.{self.subnet}.0/24"}]],
                        "routes": [{"dst": "0.0.0.0/0"}],
                    },
                },
                {"type": "portmap", "capabilities": {"portMappings": True}},
            ],
        }
        (conf / "10-test.conflist").write_text(json.dumps(network))
        text = containerd_config(
            str(self.directory / "root"),
            str(self.directory / "run"),
            str(self.containerd_socket),
            self.containerd_cri,
            cni_conf_dir=str(conf),
            registry_hosts_dir=str(self.registry_hosts),
        )
        (self.directory / "containerd.toml").write_text(text)
        other = self.directory / "other-runc"
        other.write_text(f'#!/bin/sh\necho "$@" >>{self.directory}/other-runc.log\nexec runc "$@"\n')
        other.chmod(0o755)

    def start_containerd(self) -> None:
        with open(self.directory / "containerd.log", "ab") as log:
            self.containerd = subprocess.Popen(
                ["containerd", "--config", str(self.directory / "containerd.toml")], stdout=log, stderr=log
            )

    def engine_answers(self) -> bool:
        return os.path.exists(self.containerd_socket)

    async def load_images(self) -> None:
        async with open_images(f"unix://{self.containerd_socket}") as images:
            await images.load_toolbox()
            if self.containerd_cri:
                await images.load_pause()

    def shim_command(self) -> list[str]:
        return [
            sys.executable,
            "-m",
            "cri_shim",
            f"--listen=unix://{self.socket}",
            f"--containerd=unix://{self.containerd_socket}",
            f"--root={self.directory / 'shim'}",
            f"--state={self.directory / 'shimrun'}",
            f"--cni-conf-dir={self.directory / 'cni'}",
            f"--cni-bin-dir=/usr/lib/cni,{self.directory / 'bin'}",
            f"--runtime-handlers=other={self.directory / 'other-runc'}",
            f"--registry-hosts-dir={self.registry_hosts}",
            f"--cdi-spec-dirs={self.directory / 'cdi'}",
            "--v=4",
        ]

    def start_shim(self) -> None:
        if self.containerd_cri:
            return
        with open(self.directory / "shim.log", "ab") as log:
            self.shim = subprocess.Popen(self.shim_command(), stdout=log, stderr=log, cwd=ROOT)

    def kill_shim(self, number: int = signal.SIGKILL) -> None:
        assert self.shim is not None
        self.shim.send_signal(number)
        self.shim.wait(40)

    def lose_power(self) -> None:
        """Kills everything of this node at once and removes its files in memory, as a power cut does."""
        assert self.containerd is not None
        self.containerd.kill()
        self.kill_shim()
        self.containerd.wait(40)
        for pid in self._processes():
            os.kill(pid, signal.SIGKILL)
        self._unmount()
        for name in ("run", "shimrun"):
            shutil.rmtree(self.directory / name, ignore_errors=True)

    def _processes(self) -> list[int]:
        """The shim processes of this node's containerd, and all processes in cgroups of its pods."""
        pids: set[int] = set()
        marks = (str(self.directory).encode(), self.directory.name.encode())
        for entry in Path("/proc").glob("[0-9]*"):
            try:
                command, groups = (entry / "cmdline").read_bytes(), (entry / "cgroup").read_bytes()
            except OSError:
                continue
            if (b"containerd" in command.partition(b"\0")[0] and marks[0] in command) or marks[1] in groups:
                pids.add(int(entry.name))
        return sorted(pids - {os.getpid()})

    async def containers(self) -> list[str]:
        """The ids of all containers and processes below the runtime."""
        async with self._asked() as containerd:
            return [*await containerd.tasks(), *(each.id for each in await containerd.containers())]

    async def strays(self) -> list[str]:
        """Snapshots that belong to no image."""
        async with self._asked() as containerd:
            return [key for key in await containerd.snapshot_keys() if not key.startswith("sha256:")]

    async def has_ended(self, container: str) -> bool:
        async with self._asked() as containerd:
            task = await containerd.task(container)
            return task is not None and task.status == pb.STOPPED

    @asynccontextmanager
    async def _asked(self) -> AsyncIterator[ContainerdClient]:
        channel = Http2Channel(f"unix://{self.containerd_socket}", max_message_bytes=RUNTIME_MESSAGE_BYTES)
        try:
            yield ContainerdClient(channel, NAMESPACE)
        finally:
            await channel.close()

    async def ready(self) -> None:
        if self._channel is not None:
            await self._channel.close()
        self._channel = Http2Channel(f"unix://{self.socket}", max_message_bytes=RUNTIME_MESSAGE_BYTES)
        await self.answering()

    async def answering(self) -> None:
        for _ in range(300):
            for process in (self.containerd, self.shim):
                assert process is None or process.poll() is None, self.logs()
            try:
                await self.runtime("Version", cri.VersionRequest())
                return
            except RpcError:
                await asyncio.sleep(0.1)
        raise AssertionError(self.logs())

    def logs(self) -> str:
        names = ("containerd.log", "shim.log")
        return "\n".join(
            (self.directory / name).read_text()[-4000:] for name in names if (self.directory / name).exists()
        )

    async def runtime(self, method: str, request: Any, timeout: float = 60.0) -> Any:
        assert self._channel is not None
        return await self._channel.unary(RUNTIME, method, request, timeout=timeout)

    async def image(self, method: str, request: Any, timeout: float = 120.0) -> Any:
        assert self._channel is not None
        return await self._channel.unary(IMAGES, method, request, timeout=timeout)

    def events(self) -> AsyncIterator[Any]:
        assert self._channel is not None
        return self._channel.stream(RUNTIME, "GetContainerEvents", cri.Empty())

    # short names for the tests

    def pod_config(self, name: str = "", **linux: Any) -> cri.PodSandboxConfig:
        self.pods += 1
        name = name or f"pod{self.pods}"
        config = cri.PodSandboxConfig(hostname=name, log_directory=str(self.directory / "logs" / name))
        config.metadata.name, config.metadata.namespace = name, "default"
        config.metadata.uid, config.metadata.attempt = f"uid-{name}", 0
        config.labels["app"] = name
        config.dns_config.servers.append("10.96.0.10")
        config.dns_config.searches.append("default.svc.cluster.local")
        config.dns_config.options.append("ndots:5")
        config.linux.cgroup_parent = f"/skifftest/{self.directory.name}/{name}"
        # As kubelets do, unless the pod shares its processes.
        config.linux.security_context.namespace_options.pid = cri.CONTAINER
        for key, value in linux.items():
            setattr(config.linux.security_context.namespace_options, key, value)
        return config

    async def sandbox(self, config: cri.PodSandboxConfig, handler: str = "") -> str:
        request = cri.RunPodSandboxRequest(config=config, runtime_handler=handler)
        response = await self.runtime("RunPodSandbox", request)
        return str(response.pod_sandbox_id)

    def container_config(self, command: Sequence[str], name: str = "main") -> cri.ContainerConfig:
        config = cri.ContainerConfig(command=command, log_path=f"{name}.log")
        config.metadata.name = name
        config.image.image = TOOLBOX_IMAGE
        config.linux.security_context.namespace_options.pid = cri.CONTAINER
        return config

    async def create(self, sandbox: str, pod: cri.PodSandboxConfig, config: cri.ContainerConfig) -> str:
        options = config.linux.security_context.namespace_options
        options.network = pod.linux.security_context.namespace_options.network
        options.ipc = pod.linux.security_context.namespace_options.ipc
        request = cri.CreateContainerRequest(pod_sandbox_id=sandbox, config=config, sandbox_config=pod)
        return str((await self.runtime("CreateContainer", request)).container_id)

    async def run(self, sandbox: str, pod: cri.PodSandboxConfig, config: cri.ContainerConfig) -> str:
        container = await self.create(sandbox, pod, config)
        await self.runtime("StartContainer", cri.ContainerId(container_id=container))
        return container

    async def status(self, container: str) -> cri.ContainerStatus:
        response = await self.runtime("ContainerStatus", cri.ContainerStatusRequest(container_id=container))
        status: cri.ContainerStatus = response.status
        return status

    async def exited(self, container: str) -> cri.ContainerStatus:
        container_status: cri.ContainerStatus = await until(
            lambda: self.status(container), accept=lambda status: status.state == cri.CONTAINER_EXITED
        )
        return container_status

    async def exec(self, container: str, *command: str, timeout: int = 20) -> cri.ExecSyncResponse:
        request = cri.ExecSyncRequest(container_id=container, cmd=command, timeout=timeout)
        response: cri.ExecSyncResponse = await self.runtime("ExecSync", request)
        return response

    def log(self, pod: cri.PodSandboxConfig, name: str = "main") -> str:
        path = Path(pod.log_directory) / f"{name}.log"
        return path.read_text() if path.exists() else ""

    async def remove(self, sandbox: str) -> None:
        await self.runtime("StopPodSandbox", cri.PodSandboxId(pod_sandbox_id=sandbox))
        await self.runtime("RemovePodSandbox", cri.PodSandboxId(pod_sandbox_id=sandbox))

    async def clear(self) -> None:
        for item in (await self.runtime("ListPodSandbox", cri.ListPodSandboxRequest())).items:
            await self.remove(item.id)

    async def disconnect(self) -> None:
        if self._channel is not None:
            await self._channel.close()

    def close(self) -> None:
        """Ends the processes and removes all files, mounts and interfaces of this node."""
        for process in (self.shim, self.containerd):
            if process is not None and process.poll() is None:
                process.terminate()
                process.wait(40)
        self._remove_files()
        subprocess.run(["ip", "link", "delete", self.bridge], check=False, capture_output=True)

    def _remove_files(self) -> None:
        self._unmount()
        shutil.rmtree(self.directory, ignore_errors=True)
        for hierarchy in Path("/sys/fs/cgroup").iterdir():
            groups = hierarchy / "skifftest" / self.directory.name
            for path, _, _ in os.walk(groups, topdown=False):
                os.rmdir(path)

    def _unmount(self) -> None:
        with open("/proc/self/mountinfo", encoding="utf-8") as file:
            points = [line.split()[4] for line in file]
        for point in sorted((p for p in points if p.startswith(f"{self.directory}/")), reverse=True):
            unmount(point)


def new_directory() -> Path:
    directory = Path(tempfile.mkdtemp(prefix="skcri", dir="/tmp"))
    directory.chmod(0o711)  # pods with users of their own pass through it
    return directory


@asynccontextmanager
async def running(node: Node) -> AsyncIterator[None]:
    try:
        node.prepare()
        node.start_containerd()
        await until(node.engine_answers)
        await node.load_images()
        node.start_shim()
        await node.ready()
        yield
        await node.answering()  # a session's connection may have been closed while its event loop stood still
        await node.clear()
    finally:
        await node.disconnect()
        await asyncio.to_thread(node.close)
