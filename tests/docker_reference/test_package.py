"""All sequences with skiff's .deb, on this machine's Debian and on Debian 13, as root and rootless.

The Debian 13 host has that release's whole /usr, but this machine's kernel and /etc, and no systemd.
"""

import os
import subprocess
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from cri_shim.images.builtin_images import find_busybox
from cri_shim.images.dockerfile.versions import parse_version
from skiff.node.config.settings import Layout
from skiff.rootless.directory import NodeDirectory
from tests.docker_reference.builds import CASES, Builder, check_case
from tests.docker_reference.compose_sequences import NAMES, ROOT_ONLY, recording, run_sequence
from tests.docker_reference.engine import debian_13_for_nodes
from tests.docker_reference.test_builds_on_skiff import Node
from tests.support.hosts.host import Host
from tests.support.hosts.packages import derive_package
from tests.support.hosts.rootless import ADDRESS, rootless_host

pytestmark = [
    pytest.mark.root,
    pytest.mark.timeout(3600),  # the first test may install Debian and build the package
]
SKIFF = Path("/usr/bin/skiff")
#: dpkg checks the package's dependencies against the system's list. All writes stay in the test host.
_INSTALL = """
root=$1 package=$2 busybox=$3 layer=/run/system/debian
cp "$busybox" /run/busybox
mkdir -p $layer/upper $layer/work /var/lib/dpkg/info /var/lib/dpkg/updates
cat > /var/lib/dpkg/status
mount --bind "$root/etc/alternatives" /etc/alternatives
mount -t overlay -o "lowerdir=$root/usr,upperdir=$layer/upper,workdir=$layer/work" overlay /usr
ldconfig -X
cp /run/busybox "$busybox"  # the toolbox image must be the one that Docker had
dpkg --force-unsafe-io --install "$package"
"""


@pytest.fixture(scope="module")
def package(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    path = derive_package(tmp_path_factory.mktemp("package"))
    yield path
    path.unlink()


def install(host: Host, system: str, package: Path) -> None:
    host.environment["PATH"] = "/usr/sbin:/usr/bin"
    root = debian_13_for_nodes() if system == "trixie" else ""
    status = Path(f"{root}/var/lib/dpkg/status").read_text()  # the host has its own /var/lib
    host.run("sh", "-ec", _INSTALL, "install", root, package, find_busybox(), input=status, timeout=300)
    if system != "trixie":  # Debian 12 has only Docker Compose 1
        compose = Path(os.environ["SKIFF_TEST_TOOLS"], "bin/docker-compose").resolve()
        host.run("ln", "-sf", compose, "/usr/bin/docker-compose")
    print(host.sh("head -n1 /usr/lib/os-release; skiff --version; containerd --version; docker-compose version"))


@pytest.mark.parametrize("system", ["native", "trixie"], scope="class")
class Sequences:
    @pytest.mark.parametrize("name", CASES)
    def test_build(self, node: Node, name: str, tmp_path: Path) -> None:
        version = subprocess.check_output(node.command("/opt/skiff-cluster/current/bin/buildah --version"), text=True)
        check_case(name, Builder(node.build, node.read_image), node.home / tmp_path.name, parse_version(version))

    @pytest.mark.parametrize("name", [name for name in NAMES if name not in ROOT_ONLY])
    def test_compose(self, node: Node, name: str) -> None:
        assert run_sequence(node.command, "skiff", ADDRESS, name) == recording(name).read_text()


class TestAsRoot(Sequences):
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, system: str, package: Path) -> Iterator[Node]:
        with rootless_host() as (host, user):
            install(host, system, package)
            host.run(SKIFF, "up", host.cgroup_flag, timeout=400)
            root = replace(user, name="root", path="/usr/sbin:/usr/bin", kubeconfig=str(host.kubeconfig))
            yield Node(host, root.command, Path(root.home), host.path(Layout.of(host.directory).containerd_root), SKIFF)

    @pytest.mark.parametrize("name", ROOT_ONLY)
    def test_compose_that_needs_root(self, node: Node, name: str) -> None:
        self.test_compose(node, name)


class TestRootless(Sequences):
    @pytest.fixture(scope="class")
    @classmethod
    def node(cls, system: str, package: Path) -> Iterator[Node]:
        with rootless_host() as (host, user):
            install(host, system, package)
            user.path = "/usr/bin"
            user.write("first/compose.yaml", "services: {web: {image: skiff.local/toolbox}}")
            user.sh("cd first; skiff compose up; skiff compose down")
            pid = NodeDirectory(Path(user.home, ".local/state/skiff/compose")).read().init[0]
            containerd = host.path(f"/proc/{pid}/root{Layout.of(host.directory).containerd_root}")
            yield Node(host, user.command, Path(user.home), containerd, SKIFF)
