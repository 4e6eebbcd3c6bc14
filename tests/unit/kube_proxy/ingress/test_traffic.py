"""The bounds and the tenant isolation of the access log and its statistics, on a node and across nodes."""

import errno
import threading
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import httpx
import msgspec
import pytest

from apiserver.proxy.ingress_traffic import NodeUnavailableError, merge_access_logs, merge_traffic, query_node, since
from component_base.clock import SystemClock
from component_base.rotated_file import MEGABYTE, RotatedFile, RotationPolicy
from contracts.ingress_traffic import MAX_REPORT_BYTES, MINUTES, LogLine, NodeQuery, NodeReport
from kube_proxy.ingress import access_log, traffic
from kube_proxy.ingress.access_log import DROPPED_LINES, LogFileWriter
from kube_proxy.ingress.traffic import TrafficStore
from tests.support.waiting import eventually
from tests.unit.kube_proxy.ingress_harness import log_line

SHOP, BANK = "Ingress/shop/web", "Ingress/bank/web"


def new_store(run_id: str = "run") -> TrafficStore:
    store = TrafficStore(run_id)
    store.set_routes([SHOP, BANK])
    return store


def read(store: TrafficStore, **query: Any) -> NodeReport:
    """Returns the lines as an apiserver decodes them."""
    encoded = msgspec.json.encode(store.report(NodeQuery(resource="accesslog", **query), 0))
    assert len(encoded) <= MAX_REPORT_BYTES
    return msgspec.json.decode(encoded, type=NodeReport)


def paths(report: NodeReport) -> list[str]:
    return [line.text.split()[6] for line in report.lines]


def metrics(store: TrafficStore) -> str:
    return "".join(family.text() for family in store.metric_families())


def test_a_namespace_gets_only_the_lines_of_its_present_routes() -> None:
    store = new_store()
    store.add(log_line(SHOP, path="/own") + log_line(BANK, path=f"/{SHOP}") + log_line("-", path="/shop/"), 0)
    assert paths(read(store, namespace="shop")) == ["/own"]
    assert not paths(read(store, namespace="shop", object="HTTPRoute/web"))
    store.set_routes([BANK])
    store.set_routes([BANK, SHOP])
    store.add(log_line(SHOP, path="/next-tenant"), 0)
    assert paths(read(store, namespace="shop")) == ["/next-tenant"]
    assert store.report(NodeQuery(resource="traffic", namespace="shop"), 0).minutes[0].requests == 1
    assert len(paths(read(store))) == 4


def test_a_follower_gets_each_line_once_or_a_warning() -> None:
    store = new_store()
    store.add(log_line(SHOP, path="/1") + log_line(SHOP, path="/2"), 0)
    first = read(store, limit=1)
    store.add(log_line(SHOP, path="/3") + log_line(SHOP, path="/4"), 0)
    second = read(store, after=first.position)
    assert (paths(first), paths(second), first.hasGap, second.hasGap) == (["/2"], ["/3", "/4"], False, False)
    assert not paths(read(store, after=second.position))
    assert read(store, after=first.position, limit=1).hasGap
    restarted = new_store("other")
    restarted.add(log_line(SHOP, path="/5"), 0)
    assert paths(read(restarted, after=second.position)) == ["/5"]


def test_a_flood_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(traffic, "MAX_RECENT_BYTES", 2 << 20)
    store = new_store()
    store.add(log_line(SHOP), 0)
    position = read(store).position
    store.add(log_line(SHOP), 0)
    for number in range(1000):
        store.add(log_line(f"Ingress/x/{number}", number, number, "\\" * 3000), 60 * number)
    displaced = read(store, namespace="shop", after=position)
    assert (paths(displaced), displaced.hasGap) == ([], True)
    assert read(store, after=position).hasGap
    assert metrics(store).count("\n") < 50
    assert len(store.report(NodeQuery(resource="traffic"), 60 * 999).minutes) == MINUTES


def test_only_printable_lines_of_requests_pass() -> None:
    kept = new_store().add(b"Proxy port-80 stopped\n" + log_line(SHOP, path="/\x1b[2J") + b"192.0.2.1 - - [\n", 0)
    assert kept == log_line(SHOP, path="/?[2J").decode()
    assert new_store().add(log_line(SHOP) + b"c", 0) == log_line(SHOP).decode(), "it would begin the next address"
    with pytest.raises(msgspec.ValidationError):
        msgspec.json.decode(rb'{"lines": [[0, "from a hostile node\n"]]}', type=NodeReport)


def test_a_rejected_request_keeps_its_path_if_its_host_is_valid() -> None:
    """CrowdSec bans scanners for such paths."""
    line = log_line("-", 400, path="/../../etc/passwd")
    for host in (b"shop.example.com", b"192.0.2.1:80", b"[2001:db8::1]:80"):
        expected = line.replace(b"shop.example.com", host)
        assert new_store().add(expected, 0) == expected.decode()


def test_a_node_that_has_missed_the_deletion_of_a_namespace_shows_its_successor_nothing() -> None:
    store = new_store()
    store.add(log_line(SHOP, path="/earlier-tenant"), 5990)
    store.add(log_line(SHOP, path="/own"), 6010)
    assert paths(since(read(store, namespace="shop"), 6000)) == ["/own"]
    minutes = since(store.report(NodeQuery(resource="traffic", namespace="shop"), 6010), 6000).minutes
    assert [minute.time for minute in minutes] == [6000]


def test_the_statistics_of_nodes_add_up() -> None:
    stores = {"a": new_store(), "b": new_store()}
    stores["a"].add(log_line(SHOP, 200, 5) * 90 + log_line(SHOP, 101, 900_000) + log_line(BANK, 500), 6010)
    stores["b"].add(log_line(SHOP, 404, 200) * 4 + log_line(SHOP, 503, 250) * 6, 6050)
    query = NodeQuery(resource="traffic", namespace="shop")
    *_, busy, idle = merge_traffic({name: store.report(query, 6060) for name, store in stores.items()}, [], 6060).points
    assert (busy.time, busy.requests, busy.clientErrors, busy.serverErrors) == (6000, 101, 4, 6)
    assert busy.latency == pytest.approx(0.175)
    assert (idle.requests, idle.latency) == (0, None)
    assert 'route_namespace="shop",route_name="web",le="0.25"} 10\n' in metrics(stores["b"])
    assert not merge_traffic({}, ["node a is left out"], 6060).points, "no data must not look like no requests"
    assert "7 min ago" in merge_traffic({"a": NodeReport(), "b": NodeReport(countedMinutes=7)}, [], 6060).warnings[0]


def test_the_lines_of_nodes_are_merged_by_time_and_a_silent_node_keeps_its_position() -> None:
    stores = {"a": new_store(), "b": new_store()}
    for time, node in enumerate("baba"):
        stores[node].add(log_line(SHOP), time)
    merged = merge_access_logs({name: read(store) for name, store in stores.items()}, [], {"c": "run-7"}, 3)
    assert [entry.node for entry in merged.entries] == ["a", "b", "a"]
    assert merged.position == "a:run-2,b:run-2,c:run-7"
    assert "left out" in merged.warnings[0]


def test_a_node_with_later_times_does_not_displace_the_lines_of_the_others() -> None:
    reports = {
        "busy": NodeReport(lines=[LogLine(time, f"busy {time}") for time in range(10, 15)]),
        "idle": NodeReport(lines=[LogLine(1, "idle")]),
        "ahead": NodeReport(lines=[LogLine(1e18, "ahead")] * 5),
    }
    merged = merge_access_logs(reports, [], {}, 5)
    assert [entry.line for entry in merged.entries] == ["idle", "busy 13", "busy 14", "ahead", "ahead"]
    assert merge_access_logs(reports, [], {}, 0).entries == []


@pytest.mark.parametrize(
    "body",
    [b"{", b'{"position":"\xff"}', b'{"x":' + b"[" * 100_000, b" " * (MAX_REPORT_BYTES + 1)],
    ids=["truncated", "not UTF-8", "nested", "large"],
)
async def test_a_node_with_a_malformed_response_is_only_left_out(body: bytes) -> None:
    proxies = AsyncMock()
    proxies.resolver.kubelet.return_value = Mock()
    proxies.transport.client.return_value.send.return_value = httpx.Response(200, stream=httpx.ByteStream(body))
    with pytest.raises(NodeUnavailableError):
        await query_node(proxies, "w", NodeQuery(resource="accesslog"))


def test_the_file_is_rotated(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(access_log, "ROTATION", RotationPolicy(max_size=1, max_age=0, max_backups=2))
    writer = LogFileWriter(path := tmp_path / "access.log", SystemClock())
    for letter in "abcde":
        writer.write(letter * (MEGABYTE - 1) + "\n")
    writer.close()
    eventually(lambda: writer._handled_bytes == 5 * MEGABYTE, "the writes")
    assert sorted(file.read_text()[0] for file in tmp_path.iterdir()) == ["c", "d", "e"]
    assert path.read_text()[0] == "e"


def test_a_stalled_or_full_disk_only_drops_lines(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def dropped() -> float:
        return DROPPED_LINES.counts.get(("file",), 0) - before

    def stall_then_fail(line: bytes) -> None:
        resumed.wait()
        raise OSError(errno.ENOSPC, "full")

    resumed, before = threading.Event(), DROPPED_LINES.counts.get(("file",), 0)
    monkeypatch.setattr(access_log, "MAX_QUEUED_BYTES", 10)
    with monkeypatch.context() as broken:
        broken.setattr(RotatedFile, "write", Mock(side_effect=stall_then_fail))
        writer = LogFileWriter(path := tmp_path / "access.log", SystemClock())
        for _ in range(8):
            writer.write("a\n")
        assert dropped() == 3
        resumed.set()
        eventually(lambda: writer._handled_bytes == 10, "the failed writes")
    writer.write("b\n")
    writer.close()
    assert (eventually(path.read_text, "the recovery"), dropped()) == ("b\n", 8)
