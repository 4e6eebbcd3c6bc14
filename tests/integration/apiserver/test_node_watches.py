"""Nodes hear where other nodes are, but not their reports."""

from contextlib import ExitStack

import httpx
import orjson

from apimachinery.selectable import NO_HEARTBEATS

NODES = "/api/v1/nodes"
CHANGES = [
    ("/status", {"status": {"conditions": [{"type": "Ready", "status": "True"}]}}),
    ("", {"metadata": {"annotations": {"a": "b"}}}),
    ("/status", {"status": {"addresses": [{"type": "InternalIP", "address": "192.0.2.1"}]}}),
    ("", {"spec": {"podCIDR": "10.244.9.0/24"}}),
    ("", {"metadata": {"labels": {"a": "b"}}}),
]


def test_reports_are_left_out_for_those_who_ask(api: httpx.Client, namespace: str) -> None:
    def told(stream: httpx.Response) -> list[str]:
        found = []
        for event in map(orjson.loads, stream.iter_lines()):
            if event["object"]["metadata"]["name"] == namespace:
                if event["type"] == "DELETED":
                    break
                found.append(event["object"]["metadata"]["resourceVersion"])
        return found

    since = api.post(NODES, json={"metadata": {"name": namespace}}).json()["metadata"]["resourceVersion"]
    query, merge = {"watch": "true", "resourceVersion": since}, {"content-type": "application/merge-patch+json"}
    with ExitStack() as stack:
        usual = stack.enter_context(api.stream("GET", NODES, params=query))
        quiet = stack.enter_context(api.stream("GET", NODES, params=query | NO_HEARTBEATS))
        answers = [api.patch(f"{NODES}/{namespace}{part}", json=body, headers=merge) for part, body in CHANGES]
        versions = [one.json()["metadata"]["resourceVersion"] for one in answers]
        api.delete(f"{NODES}/{namespace}")
        assert told(usual) == versions
        late = stack.enter_context(api.stream("GET", NODES, params=query | NO_HEARTBEATS))
        assert told(quiet) == told(late) == versions[2:]
