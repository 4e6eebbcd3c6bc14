"""With --restrict-device-files, an ordinary container has no device files of its own."""

import os
import stat

import pytest

from component_base.rpc import RpcError
from tests.integration.cri_shim.conftest import able
from tests.integration.cri_shim.node import Node, new_directory, running

#: Reserved for local use, so no driver is behind it.
UNUSED_DEVICE = os.makedev(60, 0)


class RestrictedNode(Node):
    def shim_command(self) -> list[str]:
        return [*super().shim_command(), "--restrict-device-files"]


@pytest.mark.root
@pytest.mark.skipif(not able(), reason="needs root, containerd, runc and busybox")
@pytest.mark.not_on_docker("the flag does not apply to Docker")
@pytest.mark.asyncio(loop_scope="session")
async def test_neither_created_nor_from_the_image() -> None:
    node = RestrictedNode(new_directory(), containerd_cri=False, subnet=91)
    async with running(node):
        pod = node.pod_config()
        sandbox = await node.sandbox(pod)
        [layer] = [path.parent for path in node.directory.glob("*/*overlayfs/snapshots/*/fs/www")]
        (layer / "dev").mkdir(exist_ok=True)
        os.mknod(layer / "dev/hidden", stat.S_IFBLK, UNUSED_DEVICE)
        for capability, exit_code in (("MKNOD", 1), ("NET_ADMIN", 0)):
            config = node.container_config(["mknod", "/null", "c", "1", "3"], capability.lower())
            config.linux.security_context.capabilities.add_capabilities.append(capability)
            assert (await node.exited(await node.run(sandbox, pod, config))).exit_code == exit_code

        os.mknod(layer / "www/device", stat.S_IFBLK, UNUSED_DEVICE)
        node.kill_shim()  # it has cached the layer's result
        node.start_shim()
        await node.answering()
        with pytest.raises(RpcError, match="device file /www/device"):
            await node.create(sandbox, pod, node.container_config(["true"]))
