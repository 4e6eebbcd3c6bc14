"""Addresses in objects to which the apiserver may connect."""

from __future__ import annotations

import pytest

from apimachinery.errors import StatusError
from apiserver.webhooks.service_resolver import ServiceResolver
from component_base.proxyable_addresses import is_proxyable_ip
from component_base.rng import seeded
from tests.unit.apiserver.memory_objects import MemoryObjects


@pytest.mark.parametrize(
    "address", ["10.0.0.1", "192.0.2.1", "2001:db8::1", "fd00::1", "::ffff:10.0.0.1", "64:ff9b::a00:1"]
)
def test_to_hosts_of_their_own(address: str) -> None:
    assert is_proxyable_ip(address)


@pytest.mark.parametrize(
    "address",
    [
        "127.0.0.1",
        "127.8.9.10",
        "::1",
        "0.0.0.0",
        "0.1.2.3",
        "::",
        "169.254.169.254",
        "fe80::1",
        "224.0.0.1",
        "ff02::1",
        "255.255.255.255",
        "::ffff:127.0.0.1",
        "::ffff:7f00:1",
        "::ffff:169.254.169.254",
        "::ffff:0:127.0.0.1",
        "::127.0.0.1",
        "64:ff9b::127.0.0.1",
        "64:ff9b:1::169.254.169.254",
        "2002:7f00:1::",
        "2001:db8::1%eth0",
        "127.1",
        "localhost",
        "",
    ],
)
def test_not_to_this_host_however_it_is_spelled(address: str) -> None:
    assert not is_proxyable_ip(address)


def test_services_lead_to_no_such_endpoint() -> None:
    objects = MemoryObjects()
    objects.put("services", "hook", "web", spec={"ports": [{"port": 443}]})
    metadata = {"labels": {"kubernetes.io/service-name": "hook"}}
    endpoints = [{"addresses": [ip]} for ip in ("::ffff:127.0.0.1", "10.0.0.1")]
    group = "discovery.k8s.io"
    objects.put("endpointslices", "a", "web", group, metadata=metadata, ports=[{"port": 1}], endpoints=endpoints)
    resolver = ServiceResolver(objects, seeded(1))
    assert {resolver.resolve("web", "hook", 443).host for _ in range(20)} == {"10.0.0.1"}
    objects.put("endpointslices", "a", "web", group, metadata=metadata, ports=[{"port": 1}], endpoints=endpoints[:1])
    with pytest.raises(StatusError, match="no endpoints available"):
        resolver.resolve("web", "hook", 443)
