"""Where `skiff service` says that an application is reachable."""

from __future__ import annotations

from typing import Any

import pytest

from skiff.commands.service import service_addresses

NODES = [
    {"status": {"addresses": [{"type": "Hostname", "address": "n"}, {"type": "InternalIP", "address": "10.0.0.1"}]}}
]


@pytest.mark.parametrize(
    ("spec", "balancer", "expected"),
    [
        ({"clusterIP": "10.96.0.9"}, [], "10.96.0.9:80"),
        ({"clusterIP": "10.96.0.9", "nodePort": 30080}, [], "10.0.0.1:30080"),
        ({"clusterIP": "10.96.0.9", "nodePort": 30080}, [{"ip": "192.0.2.7"}], "192.0.2.7:80"),
        ({"clusterIP": "fd00::9"}, [], "[fd00::9]:80"),
        ({"clusterIP": "fd00::9"}, [{"ip": "2001:db8::7"}], "[2001:db8::7]:80"),
        ({"clusterIP": "None"}, [], ""),
    ],
)
def test_the_address_that_is_reached_from_farthest_away(spec: Any, balancer: Any, expected: str) -> None:
    ports = [{"port": 80, "nodePort": spec.pop("nodePort", None)}, {"port": 53, "protocol": "UDP"}]
    service_obj = {"spec": {**spec, "ports": ports}, "status": {"loadBalancer": {"ingress": balancer}}}
    assert [address for _, address in service_addresses(service_obj, NODES)] == ([expected] if expected else [])
