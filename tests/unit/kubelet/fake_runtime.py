"""A CRI runtime without containers: sandboxes and containers are records, and the test changes their states."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Sequence
from dataclasses import dataclass, field

from component_base.clock import Clock
from component_base.rpc import Code
from kubelet.containers.config import POD_UID
from kubelet.cri.client import CriClient, CriError
from skiff_pb.cri import runtime_pb2 as cri


@dataclass
class FakeSandbox:
    config: cri.PodSandboxConfig
    ready: bool = True
    created: float = 0.0
    handler: str = ""


@dataclass
class FakeContainer:
    sandbox: str
    config: cri.ContainerConfig
    created: float
    state: int = cri.CONTAINER_CREATED
    started: float = 0.0
    finished: float = 0.0
    exit_code: int = 0


@dataclass
class FakeRuntime(CriClient):
    clock: Clock
    images: set[str] = field(default_factory=lambda: {"a:1", "b:1", "i:1", "s:1"})
    boxes: dict[str, FakeSandbox] = field(default_factory=dict)
    made: dict[str, FakeContainer] = field(default_factory=dict)
    calls: list[str] = field(default_factory=list)
    stops: list[tuple[str, int]] = field(default_factory=list)
    network: cri.RuntimeCondition = field(default_factory=lambda: cri.RuntimeCondition(status=True))
    #: Whether it can make mounts below a mount read-only, by handler.
    handlers: dict[str, bool] = field(default_factory=lambda: {"": True})
    #: By call, the message with which it fails.
    fail: dict[str, str] = field(default_factory=dict)
    exec_code: int = 0
    #: Whether a sandbox's status contains those of its containers, as only some runtimes do.
    tells_containers: bool = True

    def _note(self, call: str, name: str = "") -> None:
        self.calls.append(f"{call} {name}".strip())
        if call in self.fail:
            raise CriError(Code.UNKNOWN, self.fail[call])

    def find(self, name: str) -> FakeContainer:
        """The newest attempt of a container."""
        return [m for m in self.made.values() if m.config.metadata.name == name][-1]

    def exit(self, name: str, code: int = 0) -> None:
        created = self.find(name)
        created.state, created.exit_code, created.finished = cri.CONTAINER_EXITED, code, self.clock.now()

    async def version(self) -> cri.VersionResponse:
        return cri.VersionResponse(runtime_name="fake", runtime_version="1.0")

    async def status(self) -> cri.StatusResponse:
        self._note("version")
        response = cri.StatusResponse(features=cri.RuntimeFeatures(supplemental_groups_policy=bool(self.handlers)))
        response.status.conditions.add(type="RuntimeReady", status=True)
        response.status.conditions.add(type="NetworkReady").MergeFrom(self.network)
        for name, can in self.handlers.items():
            features = cri.RuntimeHandlerFeatures(recursive_read_only_mounts=can)
            response.runtime_handlers.add(name=name, features=features)
        return response

    async def set_pod_cidr(self, cidr: str) -> None:
        self._note("set_pod_cidr", cidr)

    async def run_sandbox(self, config: cri.PodSandboxConfig, handler: str = "") -> str:
        self._note("run_sandbox", config.metadata.name)
        name = f"sandbox-{len(self.boxes)}"
        self.boxes[name] = FakeSandbox(config, created=self.clock.now(), handler=handler)
        return name

    async def stop_sandbox(self, sandbox_id: str) -> None:
        self._note("stop_sandbox", sandbox_id)
        if sandbox_id in self.boxes:
            self.boxes[sandbox_id].ready = False
        for created in self.made.values():
            if created.sandbox == sandbox_id and created.state == cri.CONTAINER_RUNNING:
                created.state, created.exit_code, created.finished = cri.CONTAINER_EXITED, 137, self.clock.now()

    async def remove_sandbox(self, sandbox_id: str) -> None:
        self._note("remove_sandbox", sandbox_id)
        self.boxes.pop(sandbox_id, None)

    async def list_sandboxes(self, uid: str = "") -> list[cri.PodSandbox]:
        return [
            cri.PodSandbox(
                id=name,
                metadata=box.config.metadata,
                state=cri.SANDBOX_READY if box.ready else cri.SANDBOX_NOTREADY,
                labels=box.config.labels,
            )
            for name, box in self.boxes.items()
            if uid in ("", box.config.labels[POD_UID])
        ]

    async def sandbox_status(self, sandbox_id: str) -> cri.PodSandboxStatusResponse:
        box = self.boxes[sandbox_id]
        status = cri.PodSandboxStatus(
            id=sandbox_id,
            metadata=box.config.metadata,
            state=cri.SANDBOX_READY if box.ready else cri.SANDBOX_NOTREADY,
            created_at=int(box.created * 1e9),
            runtime_handler=box.handler,
            network=cri.PodSandboxNetworkStatus(ip="10.0.0.9" if box.ready else ""),
            linux=cri.LinuxPodSandboxStatus(
                namespaces=cri.Namespace(options=box.config.linux.security_context.namespace_options)
            ),
        )
        if not self.tells_containers:
            return cri.PodSandboxStatusResponse(status=status)
        reported = [
            await self.container_status(name) for name, created in self.made.items() if created.sandbox == sandbox_id
        ]
        return cri.PodSandboxStatusResponse(status=status, containers_statuses=reported, timestamp=1)

    async def create_container(
        self, sandbox_id: str, config: cri.ContainerConfig, sandbox: cri.PodSandboxConfig
    ) -> str:
        self._note("create", config.metadata.name)
        name = f"{config.metadata.name}-{config.metadata.attempt}"
        if name in self.made:  # another pod's
            name += f"-{len(self.made)}"
        self.made[name] = FakeContainer(sandbox_id, config, self.clock.now())
        return name

    async def start_container(self, container_id: str) -> None:
        self._note("start", container_id)
        created = self.made[container_id]
        created.state, created.started = cri.CONTAINER_RUNNING, self.clock.now()

    async def update_resources(self, container_id: str, resources: cri.LinuxContainerResources) -> None:
        self._note("update", f"{container_id} {resources.memory_limit_in_bytes}")
        self.made[container_id].config.linux.resources.CopyFrom(resources)

    async def stop_container(self, container_id: str, timeout: int) -> None:
        self._note("stop", container_id)
        cri.StopContainerRequest(container_id=container_id, timeout=timeout)  # which fits in 64 bits
        self.stops.append((container_id, timeout))
        created = self.made[container_id]
        created.state, created.exit_code, created.finished = cri.CONTAINER_EXITED, 143, self.clock.now()

    async def remove_container(self, container_id: str) -> None:
        self._note("remove", container_id)
        self.made.pop(container_id, None)

    async def list_containers(self, uid: str = "") -> list[cri.Container]:
        return [
            cri.Container(
                id=name,
                pod_sandbox_id=created.sandbox,
                metadata=created.config.metadata,
                state=cri.ContainerState.Name(created.state),
                image=created.config.image,
                labels=created.config.labels,
                annotations=created.config.annotations,
            )
            for name, created in self.made.items()
            if uid in ("", created.config.labels[POD_UID])
        ]

    async def container_status(self, container_id: str) -> cri.ContainerStatus:
        created = self.made[container_id]
        return cri.ContainerStatus(
            id=container_id,
            metadata=created.config.metadata,
            state=cri.ContainerState.Name(created.state),
            created_at=int(created.created * 1e9),
            started_at=int(created.started * 1e9),
            finished_at=int(created.finished * 1e9),
            exit_code=created.exit_code,
            image=created.config.image,
            log_path=f"{self.boxes[created.sandbox].config.log_directory}/{created.config.log_path}",
            labels=created.config.labels,
            annotations=created.config.annotations,
        )

    async def exec_sync(self, container_id: str, command: Sequence[str], timeout: float) -> cri.ExecSyncResponse:
        self._note("exec", " ".join(command))
        return cri.ExecSyncResponse(exit_code=self.exec_code)

    async def reopen_log(self, container_id: str) -> None:
        self._note("reopen", container_id)

    async def exec_url(self, request: cri.ExecRequest) -> str:
        return "http://127.0.0.1:1/exec"

    async def attach_url(self, request: cri.AttachRequest) -> str:
        return "http://127.0.0.1:1/attach"

    async def port_forward_url(self, sandbox_id: str, ports: Sequence[int]) -> str:
        return "http://127.0.0.1:1/portforward"

    async def container_stats(self) -> list[cri.ContainerStats]:
        return []

    async def events(self) -> AsyncGenerator[cri.ContainerEventResponse, None]:
        if not self.boxes.get("events"):
            raise CriError(Code.UNIMPLEMENTED, "no events here")
        yield cri.ContainerEventResponse()

    async def image_status(self, image: str) -> cri.Image | None:
        return (
            cri.Image(id=f"sha256:{image}", repo_digests=[f"{image}@sha256:1"], username="app")
            if image in self.images
            else None
        )

    async def pull_progress(self, image: str) -> str:
        return "1.0 of 2.0 MB downloaded"

    async def pull_warning(self, image: str) -> str:
        return ""

    async def pull(self, image: str, auth: cri.AuthConfig | None, sandbox: cri.PodSandboxConfig | None) -> str:
        self._note("pull", image)
        self.images.add(image)
        return image

    async def list_images(self) -> list[cri.Image]:
        return [cri.Image(id=f"sha256:{image}", repo_tags=[image], size=1) for image in sorted(self.images)]

    async def remove_image(self, image: str) -> None:
        self._note("remove_image", image)

    async def image_fs_info(self) -> list[cri.FilesystemUsage]:
        return []

    async def close(self) -> None:
        return
