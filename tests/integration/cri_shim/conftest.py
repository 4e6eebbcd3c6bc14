"""One node for all tests of a runtime: containerd with our shim, and containerd with its own CRI plugin.

`make test SUITE=docker` runs the same tests on Docker with our shim.
"""

from __future__ import annotations

import os
import shutil
import signal
from collections.abc import AsyncIterator

import pytest
import pytest_asyncio

from tests.integration.cri_shim.docker_node import DockerNode
from tests.integration.cri_shim.node import Node, new_directory, running

ON_DOCKER = "SKIFF_TEST_DOCKER" in os.environ


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    for item in items:
        if ON_DOCKER and (marker := item.get_closest_marker("not_on_docker")):
            item.add_marker(pytest.mark.skip(reason=marker.args[0]))


def able() -> bool:
    return os.geteuid() == 0 and all(shutil.which(name) for name in ("containerd", "runc", "busybox"))


def chosen(runtime: str, subnet: int) -> Node:
    if runtime == "docker":
        return DockerNode(new_directory(), subnet=subnet)
    return Node(new_directory(), containerd_cri=runtime == "containerd", subnet=subnet)


@pytest_asyncio.fixture(
    scope="session", loop_scope="session", params=["docker"] if ON_DOCKER else ["shim", "containerd"]
)
async def node(request: pytest.FixtureRequest) -> AsyncIterator[Node]:
    """Tests that use this fixture run on both runtimes."""
    if not able():
        pytest.skip("needs root, containerd, runc and busybox")
    created = chosen(request.param, 78 if request.param == "containerd" else 77)
    async with running(created):
        yield created


@pytest_asyncio.fixture(scope="session", loop_scope="session")
async def shim() -> AsyncIterator[Node]:
    """For tests of features that only our shim has."""
    if not able():
        pytest.skip("needs root, containerd, runc and busybox")
    created = chosen("docker" if ON_DOCKER else "shim", 79)
    async with running(created):
        yield created


@pytest_asyncio.fixture(autouse=True, loop_scope="session")
async def reconnected(request: pytest.FixtureRequest) -> None:
    """The session's event loop stands still during other tests, so a server may have closed the connection."""
    for name in {"node", "shim"}.intersection(request.fixturenames):
        used = request.getfixturevalue(name)
        if used.shim is not None and used.shim.poll() == -signal.SIGKILL:  # a test failed before it could restart it
            used.start_shim()
        await used.answering()
