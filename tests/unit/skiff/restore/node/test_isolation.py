"""What a restored copy keeps of the original's addresses and volumes."""

from apimachinery import Obj
from skiff.restore.node.isolation import EDITED_PREFIXES, isolate
from tests.unit.skiff.backup.fakes import persistent_volume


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


def test_no_address_of_the_originals_nodes_and_pods_stays_ready() -> None:
    ips = [f"192.0.2.{number}" for number in range(8)]
    entries: list[Obj] = [{"ip": ip} for ip in ips]
    entries[6]["nodeName"] = "worker"
    objects: dict[str, Obj] = {
        "worker": {"kind": "Node", "status": {"addresses": [{"address": ip} for ip in ips[:2]]}},
        "pod": {"kind": "Pod", "status": {"podIP": ips[2], "podIPs": entries[2:4], "hostIP": ips[0]}},
        "kubernetes": {"kind": "EndpointSlice", "endpoints": [{"addresses": [ip]} for ip in ips[4:6]]},
        "old": {"kind": "Endpoints", "subsets": [{"addresses": [entry]} for entry in entries]},
        "new": {"kind": "EndpointSlice", "endpoints": [{"addresses": [entry["ip"]], **entry} for entry in entries]},
    }
    for name, obj in objects.items():
        obj["metadata"] = {"name": name, "namespace": "default"}
    for name in ("worker", "pod"):
        objects[name]["status"]["conditions"] = [{"type": kind, "status": "True"} for kind in ("Other", "Ready")]
    assert isolate(objects, "first", "copy", 0) == ["Endpoints default/old", "EndpointSlice default/new"]
    for name, ready in (("worker", "Unknown"), ("pod", "False")):
        assert [condition["status"] for condition in objects[name]["status"].pop("conditions")] == ["True", ready]
        assert objects[name]["status"] == {}
    assert objects["old"]["subsets"] == [*({"notReadyAddresses": [e]} for e in entries[:4]), {"addresses": entries[7:]}]
    is_disabled = {entry["addresses"][0]: "conditions" in entry for entry in objects["new"]["endpoints"]}
    assert is_disabled == dict.fromkeys(ips[:4], True) | {ips[7]: False}


def test_a_copy_deletes_only_the_volumes_on_its_own_host() -> None:
    nodes = {"here": "a", "there": "b", "shared": "a", "retained": "b"}
    volumes = {name: persistent_volume(name, "shop/data", node) for name, node in nodes.items()}
    del volumes["shared"]["spec"]["local"]
    volumes["retained"]["spec"]["persistentVolumeReclaimPolicy"] = "Retain"
    isolate(volumes, "a", "copy", 0)
    assert [name for name, pv in volumes.items() if pv["spec"]["persistentVolumeReclaimPolicy"] != "Retain"] == ["here"]
    assert [name for name, pv in volumes.items() if "labels" in pv["metadata"]] == ["there", "shared"]


def test_a_copy_deletes_none_of_the_originals_snapshots() -> None:
    key = "/registry/snapshot.storage.k8s.io/volumesnapshotcontents/nightly"
    content: Obj = {
        "kind": "VolumeSnapshotContent",
        "metadata": {"name": "nightly"},
        "spec": {"deletionPolicy": "Delete"},
    }
    assert key.startswith(EDITED_PREFIXES)
    isolate({key: content}, "a", "copy", 0)
    assert content["spec"] == {"deletionPolicy": "Retain"}
