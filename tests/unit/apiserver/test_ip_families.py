"""The IP families that a Service gets, or the error for its author. The expected values are upstream's results."""

from __future__ import annotations

from typing import Any

import pytest

from apiserver.registry.services import init_ip_families

ONE, BOTH = ("IPv4",), ("IPv4", "IPv6")
SINGLE, PREFER, REQUIRE = "SingleStack", "PreferDualStack", "RequireDualStack"
MUST = "must be 'RequireDualStack' or 'PreferDualStack' when multiple"


def spec(policy: str = "", families: str = "", *addresses: str, **more: Any) -> dict[str, Any]:
    """`families` are digits: "46" is IPv4, then IPv6."""
    service_spec: dict[str, Any] = {"type": "ClusterIP", "selector": {"a": "b"}, **more}
    service_spec |= {"ipFamilyPolicy": policy} if policy else {}
    service_spec |= {"ipFamilies": [f"IPv{digit}" for digit in families]} if families else {}
    return service_spec | ({"clusterIP": addresses[0], "clusterIPs": list(addresses)} if addresses else {})


@pytest.mark.parametrize(
    ("asked", "served", "policy", "families"),
    [
        (spec(), ONE, SINGLE, ["IPv4"]),
        (spec(PREFER), ONE, PREFER, ["IPv4"]),
        (spec(PREFER), BOTH, PREFER, ["IPv4", "IPv6"]),
        (spec(REQUIRE, "6"), BOTH, REQUIRE, ["IPv6", "IPv4"]),
        (spec("", "", "fd00::1"), BOTH, SINGLE, ["IPv6"]),
        (spec("", "", "None"), ONE, SINGLE, ["IPv4"]),
        (spec("", "", "None", selector=None), ONE, REQUIRE, ["IPv4", "IPv6"]),
        (spec("", "6", "None", selector=None), ONE, REQUIRE, ["IPv6", "IPv4"]),
        (spec(SINGLE, "", "None", selector=None), ONE, SINGLE, ["IPv4"]),
    ],
)
def test_ip_families_of_new_service(
    asked: dict[str, Any], served: tuple[str, ...], policy: str, families: list[str]
) -> None:
    assert init_ip_families(asked, None, served) == []
    assert (asked["ipFamilyPolicy"], asked["ipFamilies"]) == (policy, families)


@pytest.mark.parametrize(
    ("asked", "complaints"),
    [
        (spec("", "", "a"),
         ['clusterIPs[0]: Invalid value: "a": must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)']),
        (spec(REQUIRE, "6"),
         [f'ipFamilyPolicy: Invalid value: "{REQUIRE}": this cluster is not configured for dual-stack services',
          'ipFamilies[0]: Invalid value: "IPv6": not configured on this cluster']),
        (spec(ipFamilyPolicy=""),
         ['ipFamilyPolicy: Unsupported value: "": supported values: "PreferDualStack", "RequireDualStack", '
          '"SingleStack"']),
        (spec("", "46"), [f'ipFamilyPolicy: Invalid value: "{SINGLE}": {MUST} IP families are specified']),
        (spec("", "", "fd00::1"),
         ['clusterIPs[0]: Invalid value: ["fd00::1"]: IPv6 is not configured on this cluster']),
        (spec("", "", "10.96.1.2", "fd00::1"),
         [f'ipFamilyPolicy: Invalid value: "{SINGLE}": {MUST} cluster IPs are specified',
          'clusterIPs[1]: Invalid value: ["10.96.1.2","fd00::1"]: IPv6 is not configured on this cluster']),
    ],
)  # fmt: skip
def test_single_stack_rejects_other_family(asked: dict[str, Any], complaints: list[str]) -> None:
    assert [str(error) for error in init_ip_families(asked, None, ONE)] == [f"spec.{text}" for text in complaints]


def test_second_family_is_released_on_request() -> None:
    before = spec(REQUIRE, "46", "10.96.1.2", "fd00::1")
    single = {**before, "ipFamilyPolicy": SINGLE}
    assert init_ip_families(single, before, BOTH) == []
    assert (single["clusterIPs"], single["ipFamilies"]) == (["10.96.1.2"], ["IPv4"])
    shorter = {**before, "clusterIPs": ["10.96.1.2"]}
    (refused,) = init_ip_families(shorter, before, BOTH)
    assert refused.detail == "must be 'SingleStack' to release the secondary cluster IP"


def test_family_preference_is_not_reevaluated() -> None:
    before = spec(PREFER, "4", "10.96.1.2")
    new = dict(before)
    assert init_ip_families(new, before, BOTH) == []
    assert new == before
