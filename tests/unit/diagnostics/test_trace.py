"""The pure parts of a trace, and the listener check with failing requests."""

from typing import Any

import pytest

from diagnostics.client import Reader
from diagnostics.trace import arguments, attempts, listener, model, policies, sockets
from kubeclient.rest import RestResponse, error_from_response

POD: dict[str, Any] = {
    "kind": "Pod",
    "metadata": {"name": "web", "namespace": "shop", "labels": {"app": "web"}},
    "spec": {"containers": [{"name": "web", "image": "web"}]},
    "status": {"podIP": "10.0.0.2", "containerStatuses": [{"name": "web", "state": {"running": {}}}]},
}
TABLE = """  sl  local_address rem_address   st
   0: 0100007F:0050 00000000:0000 0A 0
   1: 00000000:0051 00000000:0000 0A 0
   2: 0200000A:0052 0300000A:9000 01 0
   0: 00000000000000000000000001000000:0053 00000000000000000000000000000000:0000 0A 0
   1: 0000000000000000FFFF00000200000A:0054 00000000000000000000000000000000:0000 0A 0
"""


def test_socket_table() -> None:
    table = sockets.parse_sockets(TABLE)
    assert table == [("0.0.0.0", 81), ("10.0.0.2", 84), ("127.0.0.1", 80), ("::1", 83)]
    statuses = [sockets.listener_hop(POD, table, "10.0.0.2", port, "TCP").status for port in range(80, 85)]
    assert statuses == ["blocked", "ok", "blocked", "blocked", "ok"]
    assert sockets.listener_hop(POD, table, "fd00::2", 81, "TCP").status == "blocked"
    assert sockets.parse_sockets("cat: not found") is None


def unavailable(message: str) -> Exception:
    body = (
        f'{{"kind": "Status", "reason": "ServiceUnavailable", "message": "error trying to reach service: {message}"}}'
    )
    return error_from_response(503, body.encode())


@pytest.mark.parametrize(
    ("error", "status"),
    [
        (TimeoutError(), "unknown"),
        (ConnectionRefusedError("the apiserver is down"), "unknown"),
        (unavailable("dial tcp 10.0.0.2:80: i/o timeout"), "unknown"),
        (unavailable("dial tcp 10.0.0.2:80: connect: no route to host"), "unknown"),
        (unavailable("dial tcp 10.0.0.2:80: connect: connection refused"), "blocked"),
        (unavailable("EOF"), "ok"),
        (error_from_response(404, b"no such page"), "ok"),
        (error_from_response(404, b'{"kind": "Status", "reason": "NotFound"}'), "unknown"),
    ],
)
async def test_only_an_established_connection_proves_a_listener(error: Exception, status: str) -> None:
    class FailingClient:
        async def request(self, *args: Any, **kwargs: Any) -> RestResponse:
            raise error

    assert (await listener.check_listener(Reader(FailingClient()), POD, 80)).status == status


@pytest.mark.parametrize("text", ["", "-e:80", "a b:80", "web:0", "svc/web:70000", "node/a", "http://[", "a;b:1"])
def test_invalid_destinations(text: str) -> None:
    with pytest.raises(model.TraceUsageError):
        arguments.parse_destination(text, "default")


def test_a_missing_tool_is_not_a_failed_connection() -> None:
    assert attempts.parse_attempt("sh: nc: not found\nconnect=127\n") is None
    assert attempts.parse_attempt("error dialing backend: connection refused") is None
    assert attempts.parse_attempt("connect=124\n") == attempts.Attempt("timed out")


def test_a_policy_that_is_not_enforced_is_reported() -> None:
    notes: list[str] = []
    (hop,) = attempts.confirm([model.blocked("ingress-policy", "inferred", "denied", "")], ["ingress-policy"], notes)
    assert (hop.status, hop.basis) == ("ok", "observed")
    assert "may not be enforced" in notes[0]


def test_policy_description() -> None:
    rule = {"from": [{"namespaceSelector": {"matchLabels": {"team": "a"}}}], "ports": [{"port": 80, "endPort": 90}]}
    policy = {"metadata": POD["metadata"], "spec": {"policyTypes": ["Ingress"], "ingress": [rule], "egress": [{}]}}
    description = policies.describe_policy(policy, [POD], [{"metadata": {"name": "shop", "labels": {"team": "a"}}}])
    assert (description.selects, description.pods) == ("all pods in namespace shop", ("web",))
    assert description.ingress.summary == "allows ingress from all pods in namespaces with team=a on TCP 80-90"
    assert description.ingress.rules[0].pods == ("shop/web",)
    assert "rules are ignored" in description.egress.summary
