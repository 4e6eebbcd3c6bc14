"""`make test SUITE=addons`: replaced add-ons and standard paths, on hosts that have their own /etc, /var and /run."""

import os
from collections.abc import Iterator

import pytest

from tests.addons.hosts import AddonNetwork
from tests.e2e.cluster import kubectls, need


@pytest.fixture
def lan(request: pytest.FixtureRequest) -> Iterator[AddonNetwork]:
    need(os.geteuid() == 0, "whole clusters need root")
    need(bool(kubectls()), "there is no kubectl on this machine")
    failures = request.session.testsfailed
    with AddonNetwork() as network:
        yield network
        if request.session.testsfailed > failures:
            print(network.describe())
