"""Pods, Services, NetworkPolicies, DNS, logs, exec, top, webhooks and aggregated APIs work in every layout."""

import pytest

from tests.networks.checks import Checks
from tests.networks.layouts import LAYOUTS
from tests.networks.topology import Topology
from tests.support.waiting import TIMEOUT_FACTOR

pytestmark = pytest.mark.timeout(600 * TIMEOUT_FACTOR)


@pytest.mark.parametrize("name", LAYOUTS)
def test_layout(net: Topology, name: str) -> None:
    LAYOUTS[name](net)
    Checks(net.kubectl).all()
