"""Rules for single kinds: pods, Services, namespaces, scale, eviction."""

from __future__ import annotations

from typing import Any

import httpx

from tests.integration.apiserver.test_verbs import config_map, pod
from tests.integration.components import caught_up

MERGE = {"content-type": "application/merge-patch+json"}


def service(name: str, **spec: Any) -> dict[str, Any]:
    return {"metadata": {"name": name}, "spec": {"ports": [{"port": 80}], "selector": {"a": "b"}, **spec}}


def test_services_take_and_give_back_addresses(api: httpx.Client, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/services"
    created = api.post(path, json=service("s", type="NodePort"))
    assert created.status_code == 201, created.text
    spec = created.json()["spec"]
    assert spec["clusterIP"].startswith("10.96.")
    assert spec["clusterIPs"] == [spec["clusterIP"]]
    assert spec["ipFamilies"] == ["IPv4"]
    assert spec["ipFamilyPolicy"] == "SingleStack"
    port = spec["ports"][0]["nodePort"]
    assert 30000 <= port <= 32767
    address = f"/apis/networking.k8s.io/v1/ipaddresses/{spec['clusterIP']}"
    held = api.get(address).json()
    assert held["spec"]["parentRef"]["name"] == "s"
    assert api.put(address, json=held).json() == held
    taken = api.post(path, json=service("t", clusterIP=spec["clusterIP"]))
    assert taken.status_code == 422
    assert f"failed to allocate IP {spec['clusterIP']}: provided IP is already allocated" in taken.json()["message"]
    busy = api.post(path, json=service("t", type="NodePort", ports=[{"port": 1, "nodePort": port}]))
    assert "spec.ports[0].nodePort: Invalid value: " in busy.json()["message"]
    assert "provided port is already allocated" in busy.json()["message"]
    outside = api.post(path, json=service("t", clusterIP="192.0.2.1"))
    assert "the provided network does not match the current range" in outside.json()["message"]
    back = api.patch(f"{path}/s", json={"spec": {"type": "ClusterIP"}}, headers=MERGE).json()["spec"]
    assert "nodePort" not in back["ports"][0]
    assert back["clusterIP"] == spec["clusterIP"]
    again = api.post(path, json=service("u", type="NodePort", ports=[{"port": 1, "nodePort": port}]))
    assert again.status_code == 201, again.text
    assert api.delete(f"{path}/s").status_code == 200
    assert api.get(address).status_code == 404


def test_the_last_change_of_a_deleted_service_takes_nothing(api: httpx.Client, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/services"
    spec = {"type": "NodePort", "ports": [{"port": 1, "nodePort": 30011}]}
    held = api.post(path, json={"metadata": {"name": "a", "finalizers": ["x.y/z"]}, "spec": spec}).json()
    api.delete(f"{path}/a").raise_for_status()
    held["metadata"] = {"name": "a"}
    held["spec"]["ports"][0]["nodePort"] = 30012
    api.put(f"{path}/a", json=held).raise_for_status()
    both = [{"port": number, "nodePort": number, "name": str(number)} for number in (30011, 30012)]
    api.post(path, json={"metadata": {"name": "b"}, "spec": {**spec, "ports": both}}).raise_for_status()


def test_external_name_allocates_no_node_port(api: httpx.Client, namespace: str) -> None:
    path, ports = f"/api/v1/namespaces/{namespace}/services", [{"port": 1, "nodePort": 30013}]
    outside = service("out", type="ExternalName", externalName="a.example", ports=ports)
    for body in (outside, service("a", type="NodePort", ports=ports)):
        api.post(path, json=body).raise_for_status()
    inside = api.patch(f"{path}/out", json={"spec": {"type": "NodePort"}}, headers=MERGE)
    assert "provided port is already allocated" in inside.json()["message"]
    api.delete(f"{path}/out").raise_for_status()
    assert api.post(path, json=service("b", type="NodePort", ports=ports)).status_code == 422


def test_load_balancers_without_node_ports(api: httpx.Client, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/services"
    outside = {"type": "LoadBalancer", "allocateLoadBalancerNodePorts": False, "externalTrafficPolicy": "Local"}
    created = api.post(path, json=service("l", **outside))
    assert created.status_code == 201, created.text
    spec = created.json()["spec"]
    assert "nodePort" not in spec["ports"][0]
    health = spec["healthCheckNodePort"]
    assert 30000 <= health <= 32767, "where load balancers ask whether a node has endpoints"
    busy = api.post(path, json=service("m", healthCheckNodePort=health, **outside))
    assert busy.json()["message"].endswith(
        f"failed to allocate requested HealthCheck NodePort {health}: provided port is already allocated"
    )
    requested = api.post(path, json=service("n", ports=[{"port": 1, "nodePort": health}], **outside))
    assert "provided port is already allocated" in requested.json()["message"], "a port that is asked for is taken"
    ports = [{"port": 1, "nodePort": 31555}]
    for wrong in (-1, 65536):
        tried = api.post(f"{path}?dryRun=All", json=service("n", healthCheckNodePort=wrong, **outside))
        assert (tried.status_code, tried.json()["details"]["causes"][0]["field"]) == (422, "spec.healthCheckNodePort")
    twice = api.post(f"{path}?dryRun=All", json=service("n", ports=ports, healthCheckNodePort=31555, **outside))
    assert "provided port is already allocated" in twice.json()["message"], "a dry run is refused, too"


def test_services_without_addresses(api: httpx.Client, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/services"
    headless = api.post(path, json=service("h", clusterIP="None")).json()["spec"]
    assert headless["clusterIPs"] == ["None"]
    # An old client knows only one of the two fields, and repeats it.
    outside = service("h", clusterIP="None", type="ExternalName", externalName="x.org")
    assert "clusterIP" not in api.put(f"{path}/h", json=outside).json()["spec"]
    alias = api.post(path, json={"metadata": {"name": "e"}, "spec": {"type": "ExternalName", "externalName": "x.org"}})
    assert "clusterIP" not in alias.json()["spec"]
    for given, complaint in (
        (
            {"clusterIPs": ["10.96.0.99"]},
            'spec.clusterIPs: Invalid value: ["10.96.0.99"]: must be empty when `clusterIP`',
        ),
        ({"ipFamilies": ["IPv4", "IPv4"]}, 'spec.ipFamilies[1]: Duplicate value: "IPv4"'),
        ({"ipFamilies": ["x"]}, 'spec.ipFamilies[0]: Unsupported value: "x": supported values: "IPv4", "IPv6"'),
    ):
        rejected = api.post(path, json=service("f", **given))
        assert rejected.status_code == 422
        assert complaint in rejected.json()["message"]
    failed = api.post(path, json=service("Bad_Name"))
    assert failed.status_code == 422
    nameless = api.post(path, json=service("", type="LoadBalancer", externalTrafficPolicy="Local"))
    assert [cause["field"] for cause in nameless.json()["details"]["causes"]] == ["metadata.name"]
    addresses = "/apis/networking.k8s.io/v1/ipaddresses"
    parent = {"parentRef": {"resource": "services", "namespace": "other", "name": "x"}}
    taken = api.post(f"{addresses}?dryRun=All", json={"metadata": {"generateName": "198.18.0.7"}, "spec": parent})
    assert taken.json()["metadata"]["name"] == "198.18.0.7"
    left = api.get(addresses).json()["items"]
    assert not [item for item in left if item["spec"]["parentRef"]["namespace"] == namespace]


def test_external_name_has_no_traffic_policy(api: httpx.Client, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/services"
    assert api.post(path, json=service("s")).json()["spec"]["internalTrafficPolicy"] == "Cluster"
    change = {"spec": {"type": "ExternalName", "externalName": "example.com"}}
    assert "internalTrafficPolicy" not in api.patch(f"{path}/s", json=change, headers=MERGE).json()["spec"]


def test_a_traffic_policy_outlives_the_time_without_endpoints(api: httpx.Client, namespace: str) -> None:
    """As upstream: it stays stored while the Service is a name for something outside, but nobody sees it."""
    path = f"/api/v1/namespaces/{namespace}/services"
    outside = {"type": "ExternalName", "externalName": "example.com", "internalTrafficPolicy": "Local"}
    created = api.post(path, json=service("s", **outside)).json()
    as_rows = {"accept": "application/json;as=Table;v=v1;g=meta.k8s.io"}
    (row,) = api.get(f"{path}?includeObject=Object", headers=as_rows).json()["rows"]
    (listed,) = api.get(path).json()["items"]
    for seen in (created, api.get(f"{path}/s").json(), listed, row["object"]):
        assert "internalTrafficPolicy" not in seen["spec"]
    inside = api.patch(f"{path}/s", json={"spec": {"type": "ClusterIP", "externalName": None}}, headers=MERGE)
    assert inside.json()["spec"]["internalTrafficPolicy"] == "Local"


def test_the_kubernetes_service_is_there(api: httpx.Client) -> None:
    fetched = api.get("/api/v1/namespaces/default/services/kubernetes").json()
    assert fetched["spec"]["clusterIP"] == "10.96.0.1"
    assert fetched["spec"]["ports"][0]["name"] == "https"
    ranges = api.get("/apis/networking.k8s.io/v1/servicecidrs/kubernetes").json()
    assert ranges["spec"]["cidrs"] == ["10.96.0.0/16"]
    assert ranges["status"]["conditions"][0]["type"] == "Ready"


def test_services_get_addresses_of_a_new_service_cidr(api: httpx.Client, namespace: str) -> None:
    ranges, services = "/apis/networking.k8s.io/v1/servicecidrs", f"/api/v1/namespaces/{namespace}/services"
    api.post(ranges, json={"metadata": {"name": namespace}, "spec": {"cidrs": ["10.99.0.0/28"]}})
    api.get(ranges)  # waits until the server's cache has it
    created = api.post(services, json=service("s", clusterIP="10.99.0.3"))
    assert created.status_code == 201, created.text
    api.delete(f"{services}/s")
    assert api.get("/apis/networking.k8s.io/v1/ipaddresses/10.99.0.3").status_code == 404
    api.delete(f"{ranges}/{namespace}")


def test_pods_are_bound_once(api: httpx.Client, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/pods"
    api.post(path, json=pod("p"))
    binding = {"metadata": {"name": "p"}, "target": {"kind": "Node", "name": "n1"}}
    assert api.post(f"{path}/p/binding", json=binding).status_code == 201
    bound = api.get(f"{path}/p").json()
    assert bound["spec"]["nodeName"] == "n1"
    assert bound["metadata"]["generation"] == 1  # binding a pod does not change its generation
    assert bound["status"]["conditions"][0]["type"] == "PodScheduled"
    again = api.post(f"{path}/p/binding", json=binding)
    assert again.status_code == 409
    assert "is already assigned to node" in again.json()["message"]
    bad = {"metadata": {"name": "p"}, "target": {"kind": "House", "name": "n1"}}
    assert api.post(f"{path}/p/binding", json=bad).status_code == 422
    nameless = api.post(f"{path}/p/binding", json={"target": binding["target"]})
    assert (nameless.status_code, nameless.json()["message"]) == (
        400,
        "name in URL does not match name in Binding object",
    )


def test_the_last_generation_can_still_be_read_and_deleted(api: httpx.Client, namespace: str) -> None:
    """A claim's author chooses its generation. Deletion once counted beyond what the field can have, and every later
    request failed: the namespace stayed for ever.
    """
    path = f"/api/v1/namespaces/{namespace}/persistentvolumeclaims"
    meta = {"name": "c", "generation": 2**63 - 1, "finalizers": ["example.org/f"]}
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    assert api.post(path, json={"metadata": meta, "spec": spec}).status_code == 201
    assert api.delete(f"{path}/c").json()["metadata"]["generation"] == 2**63 - 1
    headers = {"Content-Type": "application/merge-patch+json"}
    assert api.patch(f"{path}/c", json={"metadata": {"finalizers": None}}, headers=headers).status_code == 200
    assert api.get(f"{path}/c").status_code == 404


def test_running_pods_terminate_gracefully(api: httpx.Client, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/pods"
    api.post(path, json=pod("p", nodeName="n1"))
    leaving = api.delete(f"{path}/p").json()
    assert leaving["metadata"]["deletionGracePeriodSeconds"] == 30
    assert leaving["metadata"]["deletionTimestamp"]
    sooner = api.request("DELETE", f"{path}/p", json={"gracePeriodSeconds": 5}).json()
    assert sooner["metadata"]["deletionGracePeriodSeconds"] == 5
    later = api.request("DELETE", f"{path}/p", json={"gracePeriodSeconds": 50}).json()
    assert later["metadata"]["deletionGracePeriodSeconds"] == 5
    assert api.request("DELETE", f"{path}/p", json={"gracePeriodSeconds": 0}).status_code == 200
    assert api.get(f"{path}/p").status_code == 404
    api.post(path, json=pod("q"))
    assert api.delete(f"{path}/q").status_code == 200
    assert api.get(f"{path}/q").status_code == 404


def test_finalizers_and_policies(api: httpx.Client, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/configmaps"
    body = config_map("f") | {"metadata": {"name": "f", "finalizers": ["example.com/wait"]}}
    api.post(path, json=body)
    marked = api.request("DELETE", f"{path}/f", json={"propagationPolicy": "Foreground"}).json()
    assert marked["metadata"]["finalizers"] == ["example.com/wait", "foregroundDeletion"]
    assert marked["metadata"]["deletionGracePeriodSeconds"] == 0
    assert api.get(f"{path}/f").status_code == 200
    api.patch(f"{path}/f", json={"metadata": {"finalizers": None}}, headers=MERGE)
    assert api.get(f"{path}/f").status_code == 404
    api.post(path, json=config_map("g"))
    wrong = api.request("DELETE", f"{path}/g", json={"preconditions": {"uid": "nope"}})
    assert wrong.status_code == 409
    assert "the UID in the precondition (nope) does not match the UID in record" in wrong.json()["message"]
    orphaning = api.request("DELETE", f"{path}/g", json={"propagationPolicy": "Orphan"}).json()
    assert orphaning["metadata"]["finalizers"] == ["orphan"]


def test_a_collection_is_deleted_by_selector(api: httpx.Client, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/configmaps"
    for name, label in (("a", "x"), ("b", "x"), ("c", "y")):
        api.post(path, json={"metadata": {"name": name, "labels": {"l": label}}})
    response = api.delete(path, params={"labelSelector": "l=x"})
    assert response.json()["kind"] == "ConfigMapList"
    assert [item["metadata"]["name"] for item in api.get(path).json()["items"]] == ["c"]


def test_finalized_namespace_is_removed(api: httpx.Client, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}"
    ending = api.delete(path).json()
    assert ending["status"]["phase"] == "Terminating"
    caught_up(api)
    rejected = api.post(f"{path}/configmaps", json=config_map("late"))
    assert rejected.status_code == 403
    assert "because it is being terminated" in rejected.json()["message"]
    ending["spec"]["finalizers"] = []
    done = api.put(f"{path}/finalize", json=ending)
    assert done.status_code == 200, done.text
    assert api.get(path).status_code == 404


def test_scale_is_read_and_written(api: httpx.Client, namespace: str) -> None:
    path = f"/apis/apps/v1/namespaces/{namespace}/deployments"
    template = {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}}
    spec = {"replicas": 1, "selector": {"matchLabels": {"a": "b"}}, "template": template}
    api.post(path, json={"metadata": {"name": "d"}, "spec": spec})
    scale = api.get(f"{path}/d/scale").json()
    assert scale["spec"] == {"replicas": 1}
    assert scale["status"]["selector"] == "a=b"
    patched = api.patch(f"{path}/d/scale", json={"spec": {"replicas": 4}}, headers=MERGE)
    assert patched.json()["spec"] == {"replicas": 4}
    deployment = api.get(f"{path}/d").json()
    assert (deployment["spec"]["replicas"], deployment["metadata"]["generation"]) == (4, 2)
    scale["spec"]["replicas"] = 5
    assert api.put(f"{path}/d/scale", json=scale).status_code == 409
    del scale["metadata"]["resourceVersion"]
    assert api.put(f"{path}/d/scale", json=scale).json()["spec"] == {"replicas": 5}
    scale["spec"]["replicas"] = -1
    assert api.put(f"{path}/d/scale", json=scale).status_code == 422


def test_status_and_spec_are_written_apart(api: httpx.Client, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/pods"
    created = api.post(path, json=pod("p") | {"status": {"phase": "Running"}}).json()
    assert created["status"]["phase"] == "Pending"
    status = {"metadata": {"labels": {"new": "1"}}, "spec": {"nodeName": "x"}, "status": {"phase": "Running"}}
    after = api.patch(f"{path}/p/status", json=status, headers=MERGE).json()
    assert after["status"]["phase"] == "Running"
    assert "nodeName" not in after["spec"]
    immutable = api.patch(f"{path}/p", json={"spec": {"restartPolicy": "Never"}}, headers=MERGE)
    assert immutable.status_code == 422
    assert "pod updates may not change fields other than" in immutable.json()["message"]


def test_evictions_check_pdb(api: httpx.Client, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/pods"
    budgets = f"/apis/policy/v1/namespaces/{namespace}/poddisruptionbudgets"
    api.post(path, json=pod("p", nodeName="n1"))
    ready = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}
    api.patch(f"{path}/p/status", json={"status": ready}, headers=MERGE)
    budget = {"metadata": {"name": "b"}, "spec": {"minAvailable": 1, "selector": {"matchLabels": {"app": "p"}}}}
    assert api.post(budgets, json=budget).status_code == 201
    health = {"observedGeneration": 1, "currentHealthy": 1, "desiredHealthy": 1, "disruptionsAllowed": 0}
    api.patch(f"{budgets}/b/status", json={"status": health}, headers=MERGE)
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "p"}}
    rejected = api.post(f"{path}/p/eviction", json=eviction)
    assert rejected.status_code == 429, rejected.text
    assert rejected.json()["details"]["causes"][0]["reason"] == "DisruptionBudget"
    api.patch(f"{budgets}/b/status", json={"status": {"disruptionsAllowed": 1}}, headers=MERGE)
    allowed = api.post(f"{path}/p/eviction", json=eviction)
    assert allowed.status_code == 201, allowed.text
    left = api.get(f"{budgets}/b").json()["status"]
    assert left["disruptionsAllowed"] == 0
    assert list(left["disruptedPods"]) == ["p"]
    going = api.get(f"{path}/p").json()
    assert going["metadata"]["deletionTimestamp"]
    assert "DisruptionTarget" in {cond["type"] for cond in going["status"]["conditions"]}


def test_clients_from_before_policy_v1_evict(api: httpx.Client, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/pods"
    api.post(path, json=pod("p"))
    body = {"apiVersion": "policy/v1beta1", "kind": "Eviction", "metadata": {"name": "p"}}
    assert api.post(f"{path}/p/eviction", json=body).status_code == 201
    assert api.get(f"{path}/p").status_code == 404


def test_versions_of_one_object(api: httpx.Client, namespace: str) -> None:
    spec = {"maxReplicas": 3, "scaleTargetRef": {"kind": "Deployment", "name": "d", "apiVersion": "apps/v1"}}
    one = f"/apis/autoscaling/v1/namespaces/{namespace}/horizontalpodautoscalers"
    two = one.replace("v1", "v2", 1)
    body = {"metadata": {"name": "h"}, "spec": {**spec, "targetCPUUtilizationPercentage": 70}}
    assert api.post(one, json=body).status_code == 201
    newer = api.get(f"{two}/h").json()
    assert newer["spec"]["metrics"][0]["resource"]["target"]["averageUtilization"] == 70
    assert api.get(one).json()["items"][0]["spec"]["targetCPUUtilizationPercentage"] == 70
