"""The kubelet reconnects running pods to a bridge that somebody has damaged."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.slow
SCRIPT = """
mount -t tmpfs tmpfs /run
number=2
for name in pod foreign; do
  ip netns add $name
  ip link add veth$name up type veth peer name eth0 netns $name
  ip -n $name address add 10.244.0.$number/24 dev eth0
  ip -n $name link set eth0 up
  number=3
done
for damage in 'link set lo up' 'link delete cbr0' 'link set cbr0 down' 'address flush cbr0' \
    'link set vethpod nomaster' 'address add 10.244.7.1/24 dev cbr0'; do
  ip $damage
  "$@"
  nsenter --net=/run/netns/pod busybox ping -c1 -W10 10.244.0.1 >&2
done
ip -brief link show master cbr0
ip -brief address show cbr0
"""
REPAIR = """
import asyncio, pathlib, sys
from kubelet.node.bridge import repair_pod_bridge
asyncio.run(repair_pod_bridge(["10.244.0.0/24"], ["10.244.0.0/16"], pathlib.Path(sys.argv[1])))
"""


@pytest.mark.root
@pytest.mark.skipif(os.geteuid() != 0, reason="network namespaces need root")
def test_pods_reach_their_gateway_again_and_other_devices_are_left_alone(tmp_path: Path) -> None:
    (tmp_path / "10.244.0.2").touch()
    command = ["unshare", "-mn", "sh", "-exc", SCRIPT, "sh", sys.executable, "-c", REPAIR, str(tmp_path)]
    shown = subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout
    assert "vethpod" in shown
    assert "vethforeign" not in shown
    assert "10.244.7.1" not in shown
