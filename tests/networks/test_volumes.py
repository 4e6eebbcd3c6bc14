"""A volume moves between workers that cannot reach each other, also after a rotation of the CAs."""

import pytest

from tests.e2e.applications import deploy_movable, shell
from tests.networks import layouts
from tests.networks.topology import Topology

pytestmark = pytest.mark.timeout(900)


@pytest.mark.parametrize("name", ["two_nats", "one_to_one_nat"])
def test_migration(net: Topology, name: str) -> None:
    layouts.LAYOUTS[name](net)
    control_plane = net.nodes["cp"]
    deploy_movable(control_plane, net.nodes["w1"])
    checksum = shell(control_plane, "head -c 20000000 /dev/urandom > /data/file; sha256sum /data/file", "w1")
    if name == "two_nats":
        control_plane.skiff("certs", "rotate-ca", "--yes", "--grace-period=1s")
    assert "Ready on node w2" in control_plane.skiff("volumes", "migrate", "--from=w1", "--to=w2").stdout
    assert shell(control_plane, "sha256sum /data/file", "w1") == checksum
