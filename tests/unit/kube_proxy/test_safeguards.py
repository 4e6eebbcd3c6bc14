"""A security measure that fails open is a problem of `skiff status` until it has recovered."""

from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from apiserver.audit.backends import LogBackend
from apiserver.config_reload import ReloadableFile
from apiserver.workers import merge_metrics
from component_base import metrics
from component_base.clock import SystemClock
from component_base.safeguards import FAILED, Safeguard
from component_base.tasks import spawn
from kube_proxy.anti_spoofing import AntiSpoofingFilter
from kube_proxy.network_policy.service import BRIDGE_SYSCTLS
from kube_proxy.nft import NftError
from kube_proxy.services.health import create_metrics_app
from serving.http_server import HttpServer
from skiff.health import registry, report, safeguards
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.host.preflight import Finding
from tests.integration.ports import free_ports
from tests.support.safeguards import has_failed
from tests.support.waiting import until
from tests.unit.kube_proxy.ingress_harness import ProxyHarness
from tests.unit.kube_proxy.network_policy.test_service import World
from tests.unit.kube_proxy.services.test_proxier import World as ServiceWorld


@pytest.fixture(autouse=True)
def no_earlier_failures() -> None:
    FAILED.counts.clear()


async def test_failed_anti_spoofing_is_a_problem(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(report, "SETTLE_SECONDS", 0)
    (port,) = free_ports(1)
    node = ClusterSettings(node_name="w", role="worker", extra_config={"kube_proxy.metrics-bind-address": f":{port}"})

    async def findings() -> dict[str, str]:
        results = safeguards.check(node, Layout.of(tmp_path), SystemClock())
        return {result.subject: result.status async for result in results if isinstance(result, Finding)}

    assert safeguards.SUBJECT in registry.NODE_SUBJECTS
    assert await findings() == {"safeguards of kube_proxy": "warning"}
    server = HttpServer(create_metrics_app(), "127.0.0.1", port)
    await server.start()
    try:
        assert await findings() == {}
        nft = AsyncMock()
        nft.has_table.return_value = False
        nft.apply.side_effect = NftError("No such file or directory")
        await AntiSpoofingFilter(nft, "cbr0", {"ip"}).sync()
        assert await findings() == {"anti-spoofing": "problem"}
    finally:
        await server.stop(0)


def test_every_safeguard_is_explained_and_one_part_or_process_is_enough() -> None:
    for safeguard in Safeguard:
        safeguard.record("ip6", failed=True)
        safeguard.record("ip", failed=False)
    text = merge_metrics([(0, ""), (1, metrics.exposition().decode())])
    assert safeguards.failed_safeguards(text) == list(safeguards.CONSEQUENCES) == list(Safeguard)


async def test_network_policies(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(BRIDGE_SYSCTLS, "ip", sysctl := tmp_path / "sysctl")
    world = World()
    task = spawn(world.service.run(), "policies")

    async def failed() -> list[Safeguard]:
        await world.after(1)
        await world.after(31)
        return list(filter(has_failed, Safeguard))

    assert await failed() == []
    world.kernel.refuse = 1000
    world.deny()
    assert await failed() == [Safeguard.NETWORK_POLICIES]
    world.kernel.refuse = 0
    assert await failed() == [Safeguard.BRIDGE_NETFILTER]
    sysctl.write_text("1\n")
    assert await failed() == []
    task.cancel()


async def test_routes_that_haproxy_does_not_get(harness: ProxyHarness) -> None:
    harness.apply(harness.secrets, {"metadata": {"name": "damaged", "namespace": "n"}, "data": {}})
    await harness.proxy.sync()
    assert has_failed(Safeguard.INGRESS_ROUTES)


async def test_a_configuration_that_is_not_in_force(tmp_path: Path) -> None:
    (path := tmp_path / "config").write_text("old")
    file = ReloadableFile("authorization-config", str(path), "authorization", SystemClock())
    for content in ("invalid", "old"):
        path.write_text(content)
        await file.reload_if_changed(AsyncMock(side_effect=ValueError))
        assert has_failed(Safeguard.CONFIG_RELOAD) == (content == "invalid")


def test_lost_audit_events() -> None:
    file = Mock()
    for error in (OSError("disk full"), None):
        file.write.side_effect = error
        LogBackend(file, None, is_strict=False).process_event({"auditID": "1"})
        assert has_failed(Safeguard.AUDIT) == bool(error)


async def test_rejected_service_rules() -> None:
    world = ServiceWorld()
    world.kernel.refuse = 1
    task = spawn(world.service.run(), "Services")
    await until(lambda: has_failed(Safeguard.SERVICE_RULES), "the failure")
    world.service.verify_table()
    await until(lambda: not has_failed(Safeguard.SERVICE_RULES), "the recovery")
    task.cancel()
