"""Sends the same CreateContainer requests to our shim and to containerd 2's CRI plugin, and compares the OCI specs.

All fields are compared. `spec_differences.py` has those that may differ, each with its reason.
"""

import os
import subprocess
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio

from component_base.rpc import RpcError
from cri_shim.containerd_config import CRI_PLUGIN
from skiff_pb.cri import runtime_pb2 as cri
from tests.devices import cdi_files
from tests.devices.spec_differences import unexplained_differences
from tests.integration.cri_shim.node import Node, new_directory, running
from tests.support.hosts import build_cache

pytestmark = pytest.mark.asyncio(loop_scope="module")
GPU, INTEL = "nvidia.com/gpu=", "intel.cdi.k8s.io/gpu=card0"


@dataclass(frozen=True)
class Request:
    """What a kubelet asks for. The paths of `devices` and `mounts` are relative to the host's files."""

    cdi: Sequence[str] = ()
    annotations: Mapping[str, str] = field(default_factory=dict)
    pod_annotations: Mapping[str, str] = field(default_factory=dict)
    env: Mapping[str, str] = field(default_factory=dict)
    devices: Mapping[str, str] = field(default_factory=dict)
    mounts: Sequence[str] = ()
    user: tuple[int, int] = (0, 0)
    privileged: bool = False


def odd(name: str) -> Request:
    return Request([f"odd.dev/{name}=a"], user=(1000, 1000))


ACCEPTED_REQUESTS = {
    "no device": Request(),
    "nvidia": Request([GPU + "0"]),
    "nvidia without root": Request([GPU + "0"], user=(1000, 2000)),
    "nvidia in root's group": Request([GPU + "0"], user=(1000, 0)),
    "nvidia privileged": Request([GPU + "0"], privileged=True),
    "overlapping devices": Request([GPU + "1", GPU + "all", GPU + "1"]),
    "two vendors": Request([GPU + "1", INTEL, GPU + "0"]),
    "annotation": Request(annotations={"cdi.k8s.io/nvidia-device-plugin_a": f"{GPU}0,{GPU}1"}),
    "annotation and field": Request([GPU + "1"], annotations={"cdi.k8s.io/x": f"{GPU}0,{GPU}1"}),
    "another annotation prefix": Request(annotations={"nvidia.cdi.k8s.io/x": GPU + "0"}),
    "the pod's annotation": Request(pod_annotations={"cdi.k8s.io/x": GPU + "all"}),
    "the pod's variable": Request([GPU + "0"], env={"NVIDIA_VISIBLE_DEVICES": "all"}),
    "the pod's mounts": Request([GPU + "0"], mounts=["/usr/bin/nvidia-smi", "/usr/lib", "/a/b/c/d/e"]),
    "intel without root": Request([INTEL], user=(1000, 1000)),
    "intel by path too": Request([INTEL], devices={"/dev/dri/card0": "dev/dri/card0"}, user=(1000, 1000)),
    "paths only": Request(devices={"/dev/dri": "dev/dri", "/dev/ttyUSB0": "dev/by-id"}, user=(1000, 1000)),
    **{name: odd(name) for name in ("override", "hooks", "owner", "types", "tmpfs", "case", "rdt")},
}
REJECTED_REQUESTS = {
    "unknown device": Request([GPU + "0", GPU + "7"]),
    "unqualified annotation": Request(annotations={"cdi.k8s.io/x": "0"}),
    "empty annotation": Request(annotations={"cdi.k8s.io/x": ""}),
    **{name: odd(name) for name in ("conflict", "absent", "regular", "mismatch", "unknown", "stage", "variable")},
    **{name: odd(name) for name in ("empty", "suffix")},
}
#: Requests that only containerd rejects, and why the shim does not.
TOLERATED_REQUESTS = {
    "symlink": "links in /dev/serial/by-id are the stable names of USB sticks, and CRI's own devices may be links",
    "version": "a cdiVersion that is too old for a file's fields changes nothing about their meaning",
}


class CdiNode(Node):
    """A node whose CDI spec files and devices are in `host`."""

    def __init__(self, host: Path, directories: list[Path], *, containerd_cri: bool) -> None:
        super().__init__(new_directory(), containerd_cri=containerd_cri, subnet=81 + containerd_cri)
        self.host = host
        self._cdi_directories = [str(directory) for directory in directories]

    def prepare(self) -> None:
        super().prepare()
        path, table = self.directory / "containerd.toml", f'[plugins."{CRI_PLUGIN}"]\n'
        path.write_text(path.read_text().replace(table, f"{table}cdi_spec_dirs = {self._cdi_directories}\n"))

    def shim_command(self) -> list[str]:
        return [*super().shim_command(), f"--cdi-spec-dirs={','.join(self._cdi_directories)}"]

    @asynccontextmanager
    async def container(self, request: Request, script: str = "true") -> AsyncIterator[tuple[str, str]]:
        """Yields the IDs of a new sandbox and of its container, which is not started."""
        pod = self.pod_config("pod")
        pod.annotations.update(request.pod_annotations)
        pod.linux.security_context.privileged = request.privileged
        config = self.container_config(["sh", "-ec", script])
        config.CDI_devices.extend(cri.CDIDevice(name=name) for name in request.cdi)
        config.annotations.update(request.annotations)
        config.envs.extend(cri.KeyValue(key=name, value=value.encode()) for name, value in request.env.items())
        for target, source in request.devices.items():
            config.devices.add(container_path=target, host_path=str(self.host / source), permissions="rw")
        for target in request.mounts:
            config.mounts.add(container_path=target, host_path=str(self.host))
        config.linux.resources.cpu_shares = 2
        config.linux.resources.oom_score_adj = 1000
        context = config.linux.security_context
        context.run_as_user.value, context.run_as_group.value = request.user
        context.privileged = request.privileged
        sandbox = await self.sandbox(pod)
        try:
            yield sandbox, await self.create(sandbox, pod, config)
        finally:
            await self.remove(sandbox)

    async def spec(self, request: Request) -> dict[str, Any]:
        async with self.container(request) as (_, container), self._asked() as containerd:
            return await containerd.spec(container)


@pytest.fixture(scope="module")
def containerd_2() -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PATH", str(build_cache.build("containerd-2")), prepend=os.pathsep)
        version = subprocess.run(["containerd", "--version"], check=True, capture_output=True, text=True).stdout
        assert version.split()[2].removeprefix("v").startswith("2."), version
        yield


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def nodes(containerd_2: None, tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[list[CdiNode]]:
    """Our shim, and containerd's CRI plugin."""
    host = tmp_path_factory.mktemp("host")
    directories = cdi_files.write_all(host)
    shim, reference = (CdiNode(host, directories, containerd_cri=is_own) for is_own in (False, True))
    async with running(shim), running(reference):
        yield [shim, reference]


@pytest.mark.parametrize("name", ACCEPTED_REQUESTS)
async def test_the_specs_agree(nodes: list[CdiNode], name: str) -> None:
    ours, theirs = [await node.spec(ACCEPTED_REQUESTS[name]) for node in nodes]
    differences = unexplained_differences(ours, theirs)
    assert not differences, differences


@pytest.mark.parametrize("name", REJECTED_REQUESTS)
async def test_both_reject(nodes: list[CdiNode], name: str) -> None:
    for node in nodes:
        with pytest.raises(RpcError, match="CDI device"):
            await node.spec(REJECTED_REQUESTS[name])


@pytest.mark.parametrize("name", TOLERATED_REQUESTS)
async def test_only_containerd_rejects(nodes: list[CdiNode], name: str) -> None:
    shim, reference = nodes
    await shim.spec(odd(name))
    with pytest.raises(RpcError, match="CDI device"):
        await reference.spec(odd(name))


async def test_a_container_without_root_uses_its_devices_and_the_hooks_run(nodes: list[CdiNode]) -> None:
    request = Request([INTEL], annotations={"cdi.k8s.io/x": GPU + "1"}, user=(1000, 1000))
    script = "head -c1 /dev/dri/renderD128 /dev/nvidia1; grep driver /usr/bin/nvidia-smi; test ! -e /dev/nvidia0"
    for node in nodes:
        async with node.container(request, script) as (_, container):
            await node.runtime("StartContainer", cri.ContainerId(container_id=container))
            assert (await node.exited(container)).exit_code == 0
        log = node.host / "hooks.log"
        assert log.read_text() == "enable-cuda-compat false\nupdate-ldcache false\n"
        log.unlink()
