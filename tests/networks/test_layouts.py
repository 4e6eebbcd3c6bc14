"""Pods, Services, NetworkPolicies, DNS, logs, exec, top, webhooks and aggregated APIs work in every layout."""

import pytest

from tests.networks.checks import Checks
from tests.networks.layouts import LAYOUTS
from tests.networks.topology import Topology

pytestmark = pytest.mark.timeout(600)


@pytest.mark.parametrize("name", LAYOUTS)
def test_layout(net: Topology, name: str) -> None:
    LAYOUTS[name](net)
    Checks(net.kubectl).all()
