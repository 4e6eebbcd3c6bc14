"""What a restored copy keeps of the addresses that workers report."""

from apimachinery import Obj
from skiff.backup.isolation import isolate


def test_an_address_that_a_worker_reports_is_neither_reached_nor_lost() -> None:
    claimed, other = {"ip": "192.0.2.7"}, {"ip": "192.0.2.8"}
    ours = [{"type": "LoadBalancerReady"}]
    node_ips = [{**claimed, "ports": [{"port": 80}]}, other]
    objects: dict[str, Obj] = {
        "worker": {"kind": "Node", "status": {"addresses": [{"address": claimed["ip"]}]}},
        "pool": {"kind": "Service", "status": {"conditions": ours, "loadBalancer": {"ingress": [claimed]}}},
        "no-pool": {"kind": "Service", "status": {"conditions": ours, "loadBalancer": {"ingress": node_ips}}},
        "old": {"kind": "Endpoints", "subsets": [{"addresses": [claimed, other]}]},
        "new": {"kind": "EndpointSlice", "endpoints": [{"addresses": [entry["ip"]]} for entry in (claimed, other)]},
    }
    for name, obj in objects.items():
        obj["metadata"] = {"name": name, "namespace": "x"}
    assert isolate(objects, "first", "copy", 0) == ["Endpoints x/old", "EndpointSlice x/new"]
    assert [objects[name]["status"]["loadBalancer"]["ingress"] for name in ("pool", "no-pool")] == [[claimed], []]
    assert objects["old"]["subsets"] == [{"addresses": [other], "notReadyAddresses": [claimed]}]
    conditions = [entry.get("conditions") for entry in objects["new"]["endpoints"]]
    assert conditions == [{"ready": False, "serving": False}, None]
