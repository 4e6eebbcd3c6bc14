"""Services keep once what their pods have in common."""

from typing import Any

import msgspec
import pytest

from apiserver.storage.encoding import Indexer
from controller_manager.views import Pod as ControllersPod
from kinds.resources import require
from kubeclient import views
from scheduler.views import Pod as SchedulersPod


def running(name: str, **labels: str) -> bytes:
    spec = {"nodeName": name, "containers": [{"name": "c"}], "tolerations": [{"key": "k"}]}
    ready = {"type": "Ready", "status": "True"}
    status = {"phase": "Running", "startTime": "2026-01-01T00:00:00Z", "conditions": [ready]}
    return msgspec.json.encode({"metadata": {"name": name, "labels": labels}, "spec": spec, "status": status})


@pytest.fixture(autouse=True)
def fresh() -> None:
    views._interned.clear()


@pytest.mark.parametrize("view", [ControllersPod, SchedulersPod])
def test_replicas_share_equal_parts_and_keep_their_own(view: Any) -> None:
    one, other = (msgspec.json.decode(running(name, app=name), type=view) for name in "ab")
    assert one.spec.containers is other.spec.containers
    assert one.spec.tolerations is other.spec.tolerations
    assert one.status.conditions is other.status.conditions
    assert (one.metadata.labels, other.metadata.labels) == ({"app": "a"}, {"app": "b"})


def test_sharing_cache_is_bounded() -> None:
    for app in (*map(str, range(views.MAX_INTERNED)), "x" * views.MAX_INTERNED_BYTES):
        msgspec.json.decode(running("a", app=app), type=SchedulersPod)
    assert len(views._interned) < views.MAX_INTERNED
    assert max(len(text) for *_, text in views._interned) < views.MAX_INTERNED_BYTES


def test_the_apiserver_keeps_equal_values_of_fields_once() -> None:
    one, other = map(Indexer(require("v1", "pods").strategy.selectable).summary, map(running, "ab"))
    assert one.fields["status.phase"] is other.fields["status.phase"]
    assert (one.fields["spec.nodeName"], other.fields["spec.nodeName"]) == ("a", "b")
