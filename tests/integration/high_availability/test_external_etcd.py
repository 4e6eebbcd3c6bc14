"""Three control plane nodes with an external three-member datastore; one of each is lost while clients write."""

from __future__ import annotations

import os
import shutil
import tempfile
from pathlib import Path

import pytest

from tests.integration.high_availability.clients import stored, written_meanwhile
from tests.support.hosts.network import Lan
from tools.lab.cluster import Lab
from tools.lab.installations import get_installation

pytestmark = [pytest.mark.root, pytest.mark.timeout(300)]


@pytest.mark.long
def test_node_and_external_etcd_member_loss_keeps_writes() -> None:
    if os.geteuid() != 0 or shutil.which("nft") is None or shutil.which("haproxy") is None:
        pytest.skip("control-plane nodes need root, nftables and HAProxy")
    directory = Path(tempfile.mkdtemp(prefix="skiff-", dir="/var/lib"))
    lab = Lab(get_installation("full", workers="0"), directory, Lan(directory.name, "10.89.92"))
    try:
        lab.connect()
        lab.create()
        first, *others = lab.control_planes

        def lose_both() -> None:
            lab.etcd_hosts[0].lose_power()
            first.lose_power()

        acknowledged = written_meanwhile(lose_both, lab.control_planes, others[0])
        assert all(acknowledged <= stored(host) for host in others)
    finally:
        lab.remove()
