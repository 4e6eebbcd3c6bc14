"""Nodes hear where other nodes are, but not their reports."""

from contextlib import ExitStack

import httpx
import msgspec
import orjson

from apimachinery.selectable import NO_HEARTBEATS, TO_BE_DELETED_TAINT, ZONE
from cluster_dns.views import Node as DnsNode
from kube_proxy.views import Node as ProxyNode

NODES = "/api/v1/nodes"
CHANGES = [
    ("/status", {"status": {"conditions": [{"type": "Ready", "status": "True"}]}}),
    ("", {"metadata": {"annotations": {"a": "b"}, "labels": {"a": "b"}}}),
    ("", {"spec": {"unschedulable": True, "taints": [{"key": "a", "effect": "NoSchedule"}]}}),
    ("/status", {"status": {"addresses": [{"type": "InternalIP", "address": "192.0.2.1"}]}}),
    ("", {"spec": {"podCIDR": "10.244.9.0/24"}}),
    ("", {"metadata": {"labels": {ZONE: "b"}}}),
    ("", {"spec": {"taints": [{"key": TO_BE_DELETED_TAINT, "effect": "NoSchedule"}]}}),
]


def test_node_status_updates_are_omitted_on_request(api: httpx.Client, namespace: str) -> None:
    def told(stream: httpx.Response) -> list[str]:
        collected = []
        for event in map(orjson.loads, stream.iter_lines()):
            if event["object"]["metadata"]["name"] == namespace:
                if event["type"] == "DELETED":
                    break
                collected.append(event["object"]["metadata"]["resourceVersion"])
        return collected

    since = api.post(NODES, json={"metadata": {"name": namespace}}).json()["metadata"]["resourceVersion"]
    query, merge = {"watch": "true", "resourceVersion": since}, {"content-type": "application/merge-patch+json"}
    with ExitStack() as stack:
        usual = stack.enter_context(api.stream("GET", NODES, params=query))
        quiet = stack.enter_context(api.stream("GET", NODES, params=query | NO_HEARTBEATS))
        responses = [api.patch(f"{NODES}/{namespace}{part}", json=body, headers=merge) for part, body in CHANGES]
        versions = [response.json()["metadata"]["resourceVersion"] for response in responses]
        api.delete(f"{NODES}/{namespace}")
        assert told(usual) == versions
        late = stack.enter_context(api.stream("GET", NODES, params=query | NO_HEARTBEATS))
        assert told(quiet) == told(late) == versions[3:]


def test_node_watch_has_view_fields_and_no_images(api: httpx.Client, namespace: str) -> None:
    status = {"addresses": [{"type": "InternalIP", "address": "192.0.2.1"}], "images": [{"names": ["large"]}]}
    api.post(NODES, json={"metadata": {"name": namespace, "labels": {ZONE: "a"}}, "status": status})
    spec = {"podCIDR": "10.244.9.0/24", "taints": [{"key": TO_BE_DELETED_TAINT, "effect": "NoSchedule"}]}
    merge = {"content-type": "application/merge-patch+json"}
    whole = api.patch(f"{NODES}/{namespace}", json={"spec": spec}, headers=merge).json()
    query = {"fieldSelector": f"metadata.name={namespace}"} | NO_HEARTBEATS
    with api.stream("GET", NODES, params=query | {"watch": "true"}) as stream:
        node_objects = [
            orjson.loads(next(stream.iter_lines()))["object"],
            api.get(NODES, params=query).json()["items"][0],
        ]
    api.delete(f"{NODES}/{namespace}")
    for node in node_objects:
        assert list(node["status"]) == ["addresses"]
        assert node["metadata"]["resourceVersion"] == whole["metadata"]["resourceVersion"]
        for view in (ProxyNode, DnsNode):
            assert msgspec.convert(node, view) == msgspec.convert(whole, view)
