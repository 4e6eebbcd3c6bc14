"""`skiff image build` gives Docker's recorded results, as root and rootless, with three versions of buildah."""

import json
import os
import shlex
import subprocess
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from cri_shim.images.dockerfile.versions import parse_version
from cri_shim.images.image_refs import parse_reference
from skiff.node.config.settings import Layout
from skiff.rootless.directory import NodeDirectory
from tests.docker_reference.builds import CASES, Builder, Image, check_case, read_from_containerd
from tests.docker_reference.engine import debian_13
from tests.support.hosts.host import SKIFF, Host
from tests.support.hosts.rootless import ADDRESS, rootless_host

pytestmark = [
    pytest.mark.timeout(1800),  # the first test may install Debian
]
NODES = [(mode, origin) for mode in ("sudo", "rootless") for origin in ("installed", "trixie", "conda")]


@dataclass
class Node:
    host: Host
    #: Returns the command line that runs a script as the node's user.
    command: Callable[[str], list[str]]
    home: Path
    containerd: Path
    skiff: Path = SKIFF

    def build(self, directory: Path, arguments: list[str]) -> tuple[int, str]:
        script = f"cd {directory}; {self.skiff} image build --no-restart-hints {shlex.join(arguments)}"
        result = subprocess.run(self.command(script), capture_output=True, text=True, check=False)
        assert "Traceback" not in result.stderr, result.stderr
        return result.returncode, result.stderr

    def read_image(self, name: str) -> Image:
        images = json.loads(subprocess.check_output(self.command(f"{self.skiff} image list -o json")))["items"]
        (image_id,) = [image["id"] for image in images if str(parse_reference(name)) in image["repoTags"]]
        return read_from_containerd(self.containerd, image_id)


def select_programs(host: Host, origin: str) -> None:
    """Gives a host conda-forge's buildah, or Debian 13's with its containerd, runc and libraries."""
    if origin == "conda":
        host.run("ln", "-sf", f"{os.environ['SKIFF_TEST_TOOLS']}/bin/buildah", "/usr/local/bin/buildah")
    elif origin == "trixie":
        for path in ("/usr/lib", "/usr/bin", "/usr/sbin", "/usr/share"):
            host.run("mount", "-t", "overlay", "-o", f"lowerdir={debian_13()}{path}:{path}", "overlay", path)


@pytest.fixture(scope="module", params=NODES, ids="-".join)
def node(request: pytest.FixtureRequest) -> Iterator[Node]:
    with rootless_host() as (host, user):
        containerd = Layout.of(host.directory).containerd_root
        mode, origin = request.param
        select_programs(host, origin)
        if mode == "sudo":
            host.skiff("up", f"--node-ip={ADDRESS}", host.cgroup_flag)
            yield Node(host, lambda script: host.command("sh", "-ec", script), Path(user.home), host.path(containerd))
        else:
            _, user.kubeconfig = user.start_cluster()
            pid = NodeDirectory(Path(user.kubeconfig).parent).read().init[0]
            yield Node(host, user.command, Path(user.home), host.path(f"/proc/{pid}/root{containerd}"))


@pytest.mark.parametrize("name", CASES)
def test_a_sequence_of_builds(node: Node, name: str, tmp_path: Path) -> None:
    buildah = parse_version(subprocess.check_output(node.command("buildah --version"), text=True))
    check_case(name, Builder(node.build, node.read_image), node.home / tmp_path.name, buildah)
