"""`make test SUITE=networks`: real clusters in networks with routers, NAT and firewalls. Each test has its own."""

import os
import shutil
from collections.abc import Iterator

import pytest

from tests.e2e.cluster import kubectls, need
from tests.networks.topology import Topology


@pytest.fixture
def net(request: pytest.FixtureRequest) -> Iterator[Topology]:
    need(os.geteuid() == 0, "whole clusters need root")
    need(bool(kubectls()), "there is no kubectl on this machine")
    need(shutil.which("wg") is not None, "wg is missing; `make setup` installs it")
    failures = request.session.testsfailed
    with Topology() as topology:
        yield topology
        if request.session.testsfailed > failures:
            print(topology.describe())
