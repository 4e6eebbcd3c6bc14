"""Endpoints that a user has written are copied to EndpointSlices, once, and deleted with them."""

from typing import Any

import pytest

from controller_manager.endpointslice.mirroring import MANAGER, EndpointSliceMirroringController
from tests.unit.controller_manager.caches import events
from tests.unit.controller_manager.harness import ControllerHarness

SERVICES = "/api/v1/services"
ENDPOINTS = "/api/v1/endpoints"
SLICES = "/apis/discovery.k8s.io/v1/endpointslices"
KEY = "x/outside"


def addresses(*ips: str) -> list[dict[str, str]]:
    return [{"ip": ip} for ip in ips]


class Mirror(ControllerHarness):
    def __init__(self, *subsets: dict[str, Any], selector: dict[str, str] | None = None, **meta: Any) -> None:
        super().__init__()
        self.controller = EndpointSliceMirroringController(self.caches.informers)
        self.put(SERVICES, {"metadata": {"name": "outside", "namespace": "x"}, "spec": {"selector": selector}})
        self.write(*subsets, **meta)

    def write(self, *subsets: dict[str, Any], **meta: Any) -> None:
        self.put(ENDPOINTS, {"metadata": {"name": "outside", "namespace": "x", **meta}, "subsets": list(subsets)})

    @property
    def slices(self) -> list[dict[str, Any]]:
        return list(self.all(SLICES).values())


PORTS = [{"name": "web", "port": 80}]


def test_addresses_are_mirrored_with_their_readiness_and_ports() -> None:
    subset = {"addresses": addresses("192.0.2.1"), "notReadyAddresses": addresses("192.0.2.2"), "ports": PORTS}
    mirror = Mirror(subset, labels={"team": "a"}, annotations={"note": "b"})
    mirror.settle(KEY)
    (created,) = mirror.slices
    assert created["addressType"] == "IPv4"
    assert created["ports"] == [{"name": "web", "port": 80, "protocol": "TCP"}]
    assert [(e["addresses"], e["conditions"]) for e in created["endpoints"]] == [
        (["192.0.2.1"], {"ready": True}),
        (["192.0.2.2"], {"ready": False}),
    ]
    assert created["metadata"]["labels"] == {
        "team": "a",
        "kubernetes.io/service-name": "outside",
        "endpointslice.kubernetes.io/managed-by": MANAGER,
    }
    assert created["metadata"]["annotations"] == {"note": "b"}
    assert created["metadata"]["ownerReferences"][0]["kind"] == "Endpoints"


def test_ports_of_the_same_addresses_share_a_slice() -> None:
    other = [{"name": "metrics", "port": 90}]
    here, there = addresses("192.0.2.1"), addresses("192.0.2.1", "192.0.2.2")
    mirror = Mirror({"addresses": here, "ports": PORTS}, {"addresses": here, "ports": other})
    mirror.settle(KEY)
    assert [[port["name"] for port in created["ports"]] for created in mirror.slices] == [["metrics", "web"]]
    mirror.write({"addresses": there, "ports": PORTS}, {"notReadyAddresses": here, "ports": [*PORTS, *other]})
    mirror.settle(KEY)
    endpoints_by_port = {created["ports"][0]["name"]: created["endpoints"] for created in mirror.slices}
    ready = {
        name: {endpoint["addresses"][0]: endpoint["conditions"]["ready"] for endpoint in endpoints_by_port[name]}
        for name in endpoints_by_port
    }
    assert ready == {"metrics": {"192.0.2.1": False}, "web": {"192.0.2.1": False, "192.0.2.2": True}}


def test_families_have_slices_of_their_own() -> None:
    mirror = Mirror({"addresses": addresses("192.0.2.1", "2001:db8::1"), "ports": PORTS})
    mirror.settle(KEY)
    assert sorted(created["addressType"] for created in mirror.slices) == ["IPv4", "IPv6"]


def test_a_change_is_followed_in_the_same_slice() -> None:
    mirror = Mirror({"addresses": addresses("192.0.2.1"), "ports": PORTS})
    mirror.settle(KEY)
    (before,) = mirror.slices
    mirror.write({"addresses": addresses("192.0.2.1", "192.0.2.9"), "ports": PORTS}, labels={"team": "b"})
    mirror.settle(KEY)
    (after,) = mirror.slices
    assert after["metadata"]["name"] == before["metadata"]["name"]
    assert "generateName" not in after["metadata"], "as with upstream"
    assert len(after["endpoints"]) == 2
    assert after["metadata"]["labels"]["team"] == "b"


def test_other_ports_are_followed_in_the_same_slice() -> None:
    mirror = Mirror({"addresses": addresses("192.0.2.1"), "ports": PORTS})
    mirror.settle(KEY)
    (before,) = mirror.slices
    mirror.write({"addresses": addresses("192.0.2.1"), "ports": [{"name": "web", "port": 81}]})
    mirror.step(KEY)
    (after,) = mirror.slices
    assert after["metadata"]["name"] == before["metadata"]["name"]
    assert after["ports"][0]["port"] == 81


@pytest.mark.parametrize(
    "more",
    [
        {"selector": {"app": "web"}},
        {"labels": {"endpointslice.kubernetes.io/skip-mirror": "true"}},
        {"annotations": {"control-plane.alpha.kubernetes.io/leader": "{}"}},
    ],
)
def test_externally_managed_endpoints_are_not_mirrored(more: dict[str, Any]) -> None:
    assert Mirror({"addresses": addresses("192.0.2.1"), "ports": PORTS}, **more).step(KEY).is_empty


@pytest.mark.parametrize("gone", [SERVICES, ENDPOINTS])
def test_slices_are_deleted_with_endpoints(gone: str) -> None:
    mirror = Mirror({"addresses": addresses("192.0.2.1"), "ports": PORTS})
    mirror.settle(KEY)
    mirror.drop(gone, "outside")
    mirror.settle(KEY)
    assert not mirror.slices


def test_invalid_address_is_skipped_and_reported() -> None:
    mirror = Mirror({"addresses": addresses("192.0.2.1", "nonsense"), "ports": PORTS})
    plan = mirror.step(KEY)
    assert [reason for reason, _ in events(plan)] == ["InvalidIPAddress"]
    assert len(mirror.slices[0]["endpoints"]) == 1
