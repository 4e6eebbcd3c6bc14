"""skiff.service in states that only a real systemd has."""

from collections.abc import Iterator

import pytest

from tests.e2e.cluster import ROOT, eventually
from tests.e2e.nodes import kubectl, skiff
from tests.support.hosts.guest import Guest
from tests.support.hosts.network import single_guest

pytestmark = pytest.mark.timeout(1800)


@pytest.fixture
def node() -> Iterator[Guest]:
    with single_guest() as guest:
        skiff(guest, "up")
        skiff(guest, "install")
        yield guest


def test_pods_stop_gracefully_although_a_component_has_never_become_ready(node: Guest) -> None:
    kubectl(node, "apply", "-f-", stdin=(ROOT / "tests/installation/boot-pods.yaml").read_text())
    events = node.path("/srv/marker/events")
    eventually(events.read_text, "the pod")
    node.nft("table ip dns_probe {\nchain output { type filter hook output priority 0; tcp dport 9153 reject; }\n}")
    supervisor = node.path("/run/skiff/supervisor.pid")
    for action in ("restart", "kill --kill-whom=main --signal=KILL", "restart"):
        previous = supervisor.read_text()
        node.sh(f"systemctl --no-block {action} skiff")
        eventually(supervisor.read_text, "another supervisor", accept=lambda pid, old=previous: pid not in ("", old))
    assert node.sh("systemctl is-active skiff", check=False) == "activating\n"
    assert events.read_text().split() == ["start"]
    node.reboot()
    assert events.read_text().split()[:3] == ["start", "preStop", "SIGTERM"]
