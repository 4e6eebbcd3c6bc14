"""Small decisions: grace periods, status patches, clean-up, rotated logs, lists and watches."""

from __future__ import annotations

import asyncio
import copy
import gzip
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from apimachinery import Obj
from component_base.tasks import spawn
from kubelet.config_object_cache import ConfigObjectCache
from kubelet.containers.dns import ResolvConf, host_name_and_domain, hosts_file, parse_resolv_conf, pod_dns_config
from kubelet.containers.log_rotation import prune_rotated_logs, rotate_if_too_large
from kubelet.pod import pod_from_dict
from kubelet.sync.container_gc import stale_containers, stale_sandboxes
from kubelet.sync.status_publisher import MIN_OVERWRITE_INTERVAL, StatusPublisher, status_patch
from kubelet.sync.stop import grace_period
from tests.support.manual_clock import ManualClock
from tests.unit.kubelet.event_loop import settled
from tests.unit.kubelet.fake_api import FakeApi
from tests.unit.kubelet.pods import exited, make_pod, running, sandbox, seen

#: The ConfigMap c.
C = ("configmaps", "default", "c")


def test_grace_period_precedence() -> None:
    probe = {"tcpSocket": {"port": 1}, "terminationGracePeriodSeconds": 7}
    pod = make_pod("a", extra={"a": {"livenessProbe": probe}}, terminationGracePeriodSeconds=30)
    container = pod.container("a")
    assert grace_period(pod, container) == 30
    assert grace_period(pod, container, "liveness") == 7
    assert grace_period(pod, container, "startup") == 30
    assert grace_period(pod, container, "liveness", override=0) == 0
    deleted = replace(pod, metadata=replace(pod.metadata, deletionGracePeriodSeconds=3))
    assert [grace_period(deleted, container, override=seconds) for seconds in (None, 1, 20)] == [3, 1, 3]


def test_an_option_of_the_resolver_without_a_value_has_no_colon() -> None:
    options = [{"name": "debug", "value": ""}, {"name": "edns0"}, {"name": "ndots", "value": "2"}]
    pod = make_pod("a", dnsConfig={"options": options})
    assert pod_dns_config(pod, ("192.0.2.1",), "", ResolvConf()).options == ("ndots:2", "debug", "edns0")


def test_a_hosts_resolver_without_a_domain_leads_to_no_root_domain() -> None:
    text = "nameserver 192.0.2.1\nnameserver 192.0.2.2\noptions edns0\noptions trust-ad ndots:2\nsearch {}\n"
    resolv_conf = ResolvConf(("192.0.2.1", "192.0.2.2"), (), ("edns0", "trust-ad", "ndots:2"))
    assert parse_resolv_conf(text.format(".")) == resolv_conf
    assert parse_resolv_conf(text.format("example.com. org")).searches == ("example.com", "org")


@pytest.mark.parametrize(
    ("hosts", "more", "expected"),
    [
        (("127.0.0.53",), {}, ("192.0.2.1",)),
        (("127.0.0.1", "198.51.100.1"), {}, ("127.0.0.1", "198.51.100.1")),
        (("127.0.0.53",), {"hostNetwork": True}, ("127.0.0.53",)),
    ],
)
def test_a_pod_with_the_hosts_resolvers_can_reach_them(
    hosts: tuple[str, ...], more: dict[str, Any], expected: tuple[str, ...]
) -> None:
    pod = make_pod("a", dnsPolicy="Default", **more)
    resolv_conf = pod_dns_config(pod, ("192.0.2.1",), "cluster.local", ResolvConf(hosts, ("example.com",)))
    assert resolv_conf == ResolvConf(expected, ("example.com",))


def test_a_pod_with_a_dot_in_its_name_finds_itself() -> None:
    pod = make_pod("a", subdomain="shop", setHostnameAsFQDN=True)
    name = host_name_and_domain(replace(pod, metadata=replace(pod.metadata, name="web.1")), "x")
    assert "\n192.0.2.1\tweb.1.shop.default.svc.x\tweb.1\n" in hosts_file(["192.0.2.1"], *name, None)


def test_status_patch_has_changed_and_owned_fields() -> None:
    before = {"phase": "Pending", "podIPs": [{"ip": "a"}], "podIP": "a", "reason": "old"}
    conditions = [{"type": "Ready", "status": "True"}, {"type": "example.com/gate", "status": "True"}]
    expected = {"phase": "Running", "podIPs": [{"ip": "b"}], "podIP": "b", "conditions": conditions}
    assert status_patch("u", expected, before) == {
        "metadata": {"uid": "u"},
        "status": {
            "phase": "Running",
            "podIP": "b",
            "podIPs": [{"ip": "b"}, {"$patch": "replace"}],
            "conditions": [{"type": "Ready", "status": "True"}],
            "reason": None,
        },
    }


async def test_the_newest_status_is_sent_and_a_pod_that_is_gone_is_left_alone() -> None:
    api, clock = FakeApi(), ManualClock()
    path = api.pod("web", {"containers": []})
    pod = pod_from_dict({"metadata": {"name": "web", "namespace": "default", "uid": "uid-web"}})
    publisher = StatusPublisher(api, clock, pod)
    for phase in ("Pending", "Running"):
        publisher.publish({"phase": phase})
    await publisher.flush()
    assert api.status(path)["phase"] == "Running"
    assert api.calls.count(("PATCH", f"{path}/status")) == 1
    api.drop(path)
    publisher.publish({"phase": "Failed"})
    await publisher.flush()
    assert publisher.gone


def test_cleared_condition_fields_are_removed() -> None:
    unready = {"type": "Ready", "status": "False", "reason": "ContainersNotReady", "message": "web"}
    ready = {"type": "Ready", "status": "True"}
    patch = status_patch("u", {"conditions": [ready]}, {"conditions": [unready]})
    assert patch["status"]["conditions"] == [{**ready, "reason": None, "message": None}]


async def test_external_condition_edits_are_overwritten() -> None:
    api, clock = FakeApi(), ManualClock()
    path = api.pod("web", {"containers": []})
    pod = pod_from_dict(api.objects[path])
    publisher = StatusPublisher(api, clock, pod)
    ready = {"type": "Ready", "status": "True", "lastTransitionTime": "2026-01-01T00:00:00Z"}
    publisher.publish({"phase": "Running", "conditions": [ready]})
    publisher.on_pod_update(pod)  # the watch lags behind our own writes
    await publisher.flush()
    patches = api.calls.count(("PATCH", f"{path}/status"))
    publisher.on_pod_update(pod_from_dict(api.objects[path]))
    await publisher.flush()
    assert api.calls.count(("PATCH", f"{path}/status")) == patches, "our own write is no news"

    lost = {"type": "Ready", "status": "False", "reason": "NodeNotReady"}
    await api.patch(f"{path}/status", {"status": {"conditions": [lost]}})
    publisher.on_pod_update(pod_from_dict(api.objects[path]))
    await publisher.flush()
    assert api.condition(path, "Ready") == "True"
    assert "reason" not in api.status(path)["conditions"][0]


async def test_external_edits_are_overwritten_after_restart() -> None:
    api, clock = FakeApi(), ManualClock()
    path = api.pod("web", {"containers": []})
    status = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}
    await api.patch(f"{path}/status", {"status": status})
    publisher = StatusPublisher(api, clock, pod_from_dict(api.objects[path]))
    publisher.publish(status)  # as the one before it has written it
    await publisher.flush()
    await api.patch(f"{path}/status", {"status": {"conditions": [{"type": "Ready", "status": "False"}]}})
    publisher.on_pod_update(pod_from_dict(api.objects[path]))
    await publisher.flush()
    assert api.condition(path, "Ready") == "True"


async def test_status_conflict_causes_no_write_loop() -> None:
    api, clock = FakeApi(), ManualClock()
    path = api.pod("web", {"containers": []})
    publisher = StatusPublisher(api, clock, pod_from_dict(api.objects[path]))
    publisher.publish({"phase": "Running"})
    await publisher.flush()

    async def insist() -> None:
        async for _ in api.watch("/api/v1/pods", {}):
            if api.status(path)["phase"] == "Running":
                await api.patch(path, {"status": {"phase": "Failed"}})
            publisher.on_pod_update(pod_from_dict(api.objects[path]))

    task = spawn(insist(), "other program")
    for expected in (2, 3, 4):  # the first is what has been published
        await settled()
        assert api.calls.count(("PATCH", f"{path}/status")) == expected
        clock.advance(MIN_OVERWRITE_INTERVAL)
    task.cancel()


async def test_racing_status_write_is_overwritten() -> None:
    """As on a node that was cut off: its patch arrives before its watch is back."""
    api, clock = FakeApi(), ManualClock()
    path = api.pod("web", {"containers": []})
    publisher = StatusPublisher(api, clock, pod_from_dict(api.objects[path]))
    status = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}
    publisher.publish(status)
    await publisher.flush()
    await api.patch(f"{path}/status", {"status": {"conditions": [{"type": "Ready", "status": "False"}]}})
    publisher.publish({**status, "containerStatuses": [{"name": "a", "restartCount": 1}]})
    await publisher.flush()
    publisher.on_pod_update(pod_from_dict(api.objects[path]))
    await publisher.flush()
    assert api.condition(path, "Ready") == "True"


async def test_status_with_lost_response_is_reverted(monkeypatch: pytest.MonkeyPatch) -> None:
    api, clock = FakeApi(), ManualClock()
    path, patch = api.pod("web", {"containers": []}), api.patch
    publisher = StatusPublisher(api, clock, pod_from_dict(api.objects[path]))
    ready, unready = ({"conditions": [{"type": "Ready", "status": output}]} for output in ("True", "False"))
    publisher.publish(ready)
    await publisher.flush()

    async def without_answer(path: str, body: Obj) -> Obj:
        monkeypatch.undo()
        publisher.on_pod_update(pod_from_dict(await patch(path, body)))
        publisher.publish(ready)
        raise ConnectionResetError

    monkeypatch.setattr(api, "patch", without_answer)
    publisher.publish(unready)
    await settled()
    clock.advance(MIN_OVERWRITE_INTERVAL)
    await publisher.flush()
    assert api.condition(path, "Ready") == "True"


async def test_an_old_status_from_a_backup_is_written_over() -> None:
    api, clock = FakeApi(), ManualClock()
    path = api.pod("web", {"containers": []})
    publisher = StatusPublisher(api, clock, pod_from_dict(api.objects[path]))
    publisher.publish({"phase": "Running", "podIP": "10.0.0.1"})
    await publisher.flush()
    saved = copy.deepcopy(api.objects[path])
    publisher.publish({"phase": "Running", "podIP": "10.0.0.2"})
    await publisher.flush()
    publisher.on_pod_update(pod_from_dict(api.objects[path]))
    api.objects[path] = saved
    publisher.on_pod_update(pod_from_dict(saved))
    await publisher.flush()
    assert api.status(path)["podIP"] == "10.0.0.2"


def test_previous_container_attempt_is_kept() -> None:
    pod = make_pod("a", "b")
    present = seen(
        pod,
        running(pod, "a", attempt=2),
        exited(pod, "a", attempt=1),
        exited(pod, "a", attempt=0),
        exited(pod, "b", attempt=2),
        exited(pod, "b", attempt=1),
        exited(pod, "b", attempt=0),
    )
    assert sorted(stale_containers(present)) == ["a-0", "b-0"]


def test_empty_old_sandboxes_are_removed() -> None:
    pod = make_pod("a")
    boxes = (sandbox(attempt=2), sandbox(ready=False, attempt=1), sandbox(ready=False, attempt=0))
    present = seen(pod, exited(pod, "a", sandbox_id="sb0"), sandboxes=boxes)
    assert stale_sandboxes(present) == ["sb1"]


def test_a_large_log_is_moved_away_and_older_ones_are_compressed(tmp_path: Path) -> None:
    path = tmp_path / "0.log"
    (tmp_path / "0.log.99991231-235959").write_bytes(b"of upstream's kubelet, which ran here before")
    path.write_bytes(b"x" * 100)
    assert not rotate_if_too_large(path, 101, 1)
    for stamp in range(1, 6):
        path.write_bytes(b"%d" % stamp * 100)
        assert rotate_if_too_large(path, 100, stamp)
        path.write_bytes(b"")
        prune_rotated_logs(path, 3)
    left = sorted(p.name for p in tmp_path.iterdir())
    assert left == ["0.log", "0.log.4.gz", "0.log.5"]
    assert gzip.decompress((tmp_path / "0.log.4.gz").read_bytes()) == b"4" * 100


async def test_objects_are_watched_as_long_as_a_pod_holds_them() -> None:
    api, clock = FakeApi(), ManualClock()
    woken: list[str] = []
    store = ConfigObjectCache(api, clock, woken.append)
    path = "/api/v1/namespaces/default/configmaps/c"

    def put(value: str) -> None:
        body: dict[str, Any] = {"kind": "ConfigMap", "metadata": {"name": "c", "namespace": "default"}}
        api.put(path, {**body, "data": {"k": value}})

    put("1")
    acquired = await store.acquire("pod-1", {C, ("configmaps", "default", "missing")})
    assert acquired.config_maps == {"c": {"k": b"1"}, "missing": None}
    put("2")
    await settled()
    assert woken == ["pod-1"]
    assert (await store.acquire("pod-1", {C})).config_maps == {"c": {"k": b"2"}}
    store.release("pod-1")
    await settled()
    assert not api._watchers


async def test_config_maps_have_texts_and_bytes_and_secrets_only_bytes() -> None:
    api = FakeApi()
    meta = {"name": "c", "namespace": "default"}
    api.put(
        "/api/v1/namespaces/default/configmaps/c", {"metadata": meta, "data": {"t": "é"}, "binaryData": {"b": "/w=="}}
    )
    api.put("/api/v1/namespaces/default/secrets/c", {"metadata": meta, "data": {"s": "/w=="}})
    store = ConfigObjectCache(api, ManualClock(), lambda _: None)
    acquired = await store.acquire("pod-1", {C, ("secrets", "default", "c")})
    assert acquired.config_maps == {"c": {"t": "é".encode(), "b": b"\xff"}}
    assert acquired.secrets == {"c": {"s": b"\xff"}}
    store.close()


class Silent(FakeApi):
    async def get(self, path: str, params: Mapping[str, str] | None = None) -> Obj:
        await asyncio.Event().wait()
        raise AssertionError


@pytest.mark.parametrize("later", range(4))
async def test_shutdown_stops_worker_despite_concurrent_update(later: int) -> None:
    """`asyncio.wait_for` could forget the cancellation, and then the kubelet waited for this worker without end."""
    store = ConfigObjectCache(Silent(), ManualClock(), lambda _: None)
    worker = asyncio.create_task(store.acquire("pod-1", {C}))
    await settled()
    (watched,) = store._entries.values()
    watched.informer.synced.set()
    for _ in range(later):
        await asyncio.sleep(0)
    if worker.cancel():  # it has not ended yet
        with pytest.raises(asyncio.CancelledError):
            await worker
    store.close()


def test_resize_condition_is_removed_on_completion() -> None:
    ready = {"type": "Ready", "status": "True"}
    resizing = {"type": "PodResizeInProgress", "status": "True"}
    patch = status_patch("u", {"conditions": [ready]}, {"conditions": [ready, resizing]})
    assert patch["status"]["conditions"] == [ready, {"type": "PodResizeInProgress", "$patch": "delete"}]
