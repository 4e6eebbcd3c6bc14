"""Odd objects: a valid one of any kind with a few changes, or one of the sets that are only odd together.

The apiserver says which change it rejects. `Odd.without` takes that one back, so that the others are tried after all.
"""

from __future__ import annotations

import base64
import random
import re
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from typing import Any, TypeAlias

import msgspec

from apimachinery import Obj
from apimachinery.resources import ResourceInfo
from apimachinery.schema import ListNode, MapNode, ObjectNode, SchemaNode, type_of
from kinds.resources import RESOURCES
from tests.odd import values
from tools.compare import bodies

Path: TypeAlias = "tuple[str | int, ...]"
ABSENT = object()
#: What these say about all others is meant: a webhook that refuses everything, a share of all requests, a class that
#: everybody gets. So the changes leave these fields alone.
MEANT = {
    "rules", "matchConstraints", "matchResources", "matchPolicy", "priorityLevelConfiguration", "limited", "exempt",
        "type", "group", "globalDefault",
    "names", "scope", "scheduling", "ranges", "objectSelector", "failurePolicy",
}  # fmt: skip
STEERING = {
    "ValidatingWebhookConfiguration", "MutatingWebhookConfiguration", "ValidatingAdmissionPolicyBinding",
        "MutatingAdmissionPolicyBinding",
    "ValidatingAdmissionPolicy", "MutatingAdmissionPolicy", "FlowSchema", "PriorityLevelConfiguration", "APIService",
        "CustomResourceDefinition",
    "PriorityClass", "ServiceCIDR",
}  # fmt: skip
#: Made by others (Namespace: by the run itself, with the others inside), or with answers instead of objects.
LEFT_OUT = {"Namespace", "ServiceAccount", "ComponentStatus"}
KINDS = tuple(info for info in bodies.KINDS if info.kind not in LEFT_OUT)
#: The kinds that most services read are made more often.
OFTEN = (
    "Pod", "Service", "EndpointSlice", "Ingress", "Secret", "Deployment", "ReplicaSet", "StatefulSet", "DaemonSet",
        "Job", "CronJob", "NetworkPolicy",
    "PersistentVolumeClaim", "PersistentVolume", "Node", "HorizontalPodAutoscaler", "PodDisruptionBudget",
)  # fmt: skip
TOOLBOX = "skiff.local/toolbox:latest"
MOST_CHANGES = 6


@dataclass(frozen=True, slots=True)
class Odd:
    """`changes` replace the values at their places in `base`, one after the other."""

    info: ResourceInfo
    base: Obj
    changes: tuple[tuple[Path, Any], ...] = ()
    number: int = field(default=0, compare=False)

    def object(self) -> Obj:
        created: Obj = _copied(self.base)
        for path, value in self.changes:
            _put(created, path, value)
        created["metadata"] = {**(created.get("metadata") or {}), "name": self.base["metadata"]["name"]}
        return created

    def without(self, fields: set[str]) -> Odd:
        """Without the changes that a rejection names, or without the last one if it names none of them."""
        retained = tuple(change for change in self.changes if not any(_concerns(change[0], name) for name in fields))
        return replace(self, changes=retained if len(retained) < len(self.changes) else self.changes[:-1])


def _copied(value: Any) -> Any:
    """Through JSON, which is ten times faster than `deepcopy`."""
    return msgspec.json.decode(msgspec.json.encode(value))


def _concerns(path: Path, name: str) -> bool:
    steps = tuple(int(step) if step.isdigit() else step for step in re.findall(r"[^.\[\]]+", name))
    shorter = min(len(path), len(steps))
    return shorter > 0 and path[:shorter] == steps[:shorter]


def _put(holder: Any, path: Path, value: Any) -> None:
    """Does nothing if an earlier change has taken the place away."""
    for step in path[:-1]:
        try:
            holder = holder[step]
        except (KeyError, IndexError, TypeError):
            return
    last = path[-1]
    if isinstance(holder, dict) and isinstance(last, str):
        if value is ABSENT:
            holder.pop(last, None)
        else:
            holder[last] = _copied(value)
    elif isinstance(holder, list) and isinstance(last, int) and last < len(holder):
        holder[last] = _copied(value)


def endless(rng: random.Random, runs: bool) -> Iterator[Odd]:
    """`runs`: with an image that nodes have, so that containers start."""
    number = 0
    often = [info for info in KINDS if info.kind in OFTEN]
    while True:
        if rng.random() < 0.05:
            for obj in rng.choice(SETS)(rng, number):
                number += 1
                yield Odd(_info(obj), obj, number=number)
            continue
        number += 1
        info = rng.choice(often if rng.random() < 0.6 else KINDS)
        base = bodies.valid_object(rng, info, _name(rng, info, number))
        if rng.random() < 0.8:
            _let_run(base, runs and rng.random() < 0.8)
        yield changed(rng, Odd(info, base, number=number))


def _name(rng: random.Random, info: ResourceInfo, number: int) -> str:
    plain = bodies.object_name(info, number)
    if plain != f"c{number}" or info.kind in STEERING or rng.random() < 0.7:
        return plain
    return rng.choice(
        (
            f"{number}",
            f"{number}e3",
            f"0x{number}",
            f"a.{number}.b",
            f"{number}-" + "a" * 50,
            f"{number}." + ".".join(["b" * 60] * 4),
        )
    )


def _let_run(value: Any, image: bool) -> None:
    """Removes from a pod's spec, wherever it is, what keeps it from being scheduled."""
    if isinstance(value, dict):
        if isinstance(value.get("containers"), list):
            for name in ("schedulingGates", "schedulerName", "affinity", "nodeSelector", "topologySpreadConstraints"):
                value.pop(name, None)
            for item in value["containers"] if image else ():
                item |= {"image": TOOLBOX, "imagePullPolicy": "IfNotPresent", "command": ["sleep", "1000"]}
        for item in value.values():
            _let_run(item, image)
    elif isinstance(value, list):
        for item in value:
            _let_run(item, image)


def changed(rng: random.Random, odd: Odd) -> Odd:
    node = type_of(odd.info.group, odd.info.version, odd.info.kind)
    assert node is not None
    for _ in range(rng.randint(1, MOST_CHANGES)):
        locations = list(nested_values(odd.object(), node, ()))
        # Few places are at the top or in metadata, so some changes are made there on purpose.
        path, holder, type_here = rng.choice(locations[:3] if rng.random() < 0.25 else locations)
        if (change := _change(rng, path, holder, type_here)) and not _is_meant(odd.info, change[0]):
            odd = replace(odd, changes=(*odd.changes, change))
    return odd


def _is_meant(info: ResourceInfo, path: Path) -> bool:
    return path in (("apiVersion",), ("kind",), ("metadata",)) or (info.kind in STEERING and bool(MEANT & set(path)))


def nested_values(value: Any, node: SchemaNode, path: Path) -> Iterator[tuple[Path, Any, SchemaNode]]:
    """All objects, lists and maps in the value."""
    inside: list[tuple[str | int, Any, SchemaNode]] = []
    if isinstance(node, ObjectNode) and isinstance(value, dict):
        inside = [(name, item, node.fields[name].node) for name, item in value.items() if name in node.fields]
    elif isinstance(node, ListNode) and isinstance(value, list):
        inside = [(index, item, node.element) for index, item in enumerate(value[:5])]
    elif isinstance(node, MapNode) and isinstance(value, dict):
        inside = [(name, item, node.element) for name, item in value.items()]
    else:
        return
    yield path, value, node
    for step, item, type_here in inside:
        yield from nested_values(item, type_here, (*path, step))


def _change(rng: random.Random, path: Path, holder: Any, node: SchemaNode) -> tuple[Path, Any] | None:
    dice = rng.random()
    if isinstance(node, ObjectNode) and node.fields:
        present = [name for name in holder if name in node.fields]
        name = rng.choice(present if present and dice < 0.6 else sorted(node.fields))
        if dice < 0.08 and name in holder:
            return (*path, name), ABSENT
        known = bodies.sample_values()[node.name, name]
        if known and dice > 0.9:
            value = bodies.random_value(rng, node.fields[name].node, node.name, name)
            # Half a character cannot be sent by the client that is used here.
            return None if "\\ud800" in repr(value) else ((*path, name), value)
        return (*path, name), values.odd(rng, node.fields[name].node, name)
    if isinstance(node, ListNode) and path:
        if holder and dice < 0.6:
            return path, many(rng.choice(holder), rng.choice((2, 20, 300, 1000)))
        return path, [*holder, values.odd(rng, node.element, "", 1)]
    if isinstance(node, MapNode):
        return (*path, rng.choice(values.KEYS)), values.odd(rng, node.element, "", 1)
    return None


def many(one: Any, count: int) -> list[Any]:
    """Copies of an item of a list that differ in what must be unique."""
    return [_copy(one, number) for number in range(count)]


def _copy(one: Any, number: int) -> Any:
    if isinstance(one, str):
        return f"{one[:50]}{number}" if number else one
    if not isinstance(one, dict):
        return one
    created = dict(one)
    for name, value in one.items():
        if name in ("port", "containerPort") and isinstance(value, int):
            created[name] = number + 1
        elif name in ("name", "key", "mountPath", "devicePath", "uid", "host") and isinstance(value, str):
            created[name] = f"{value[:8]}{number}"
        elif name in ("nodePort", "hostPort"):
            del created[name]
    return created


# Objects that are odd together


def _info(obj: Obj) -> ResourceInfo:
    group, _, version = obj["apiVersion"].rpartition("/")
    return next(
        resource
        for resource in RESOURCES
        if (resource.group, resource.version, resource.kind) == (group, version, obj["kind"])
    )


def _made(version: str, kind: str, name: str, meta: Obj | None = None, **body: Any) -> Obj:
    return {"apiVersion": version, "kind": kind, "metadata": {**(meta or {}), "name": name}, **body}


def _ingress(name: str, host: str, service: str, **spec: Any) -> Obj:
    backend = {"service": {"name": service, "port": {"number": 80}}}
    rules = [{"host": host, "http": {"paths": [{"path": "/", "pathType": "Prefix", "backend": backend}]}}]
    return _made("networking.k8s.io/v1", "Ingress", name, spec={"ingressClassName": "skiff", "rules": rules, **spec})


def certificates(rng: random.Random, number: int) -> list[Obj]:
    """An Ingress with each odd certificate."""
    collected = []
    for index, (chain, key) in enumerate(rng.sample(values.pairs(), 4)):
        name = f"tls{number}-{index}"
        data = {"tls.crt": base64.b64encode(chain).decode(), "tls.key": base64.b64encode(key).decode()}
        collected.append(_made("v1", "Secret", name, type="kubernetes.io/tls", data=data))
        hosts = rng.choice(([], [f"{name}.example"], ["*.example"]))
        collected.append(_ingress(name, f"{name}.example", "web", tls=[{"secretName": name, "hosts": hosts}]))
    return collected


def slices(rng: random.Random, number: int) -> list[Obj]:
    """A Service with slices that somebody else writes: names instead of addresses, nulls, thousands of endpoints."""
    name = f"slices{number}"
    service = _made("v1", "Service", name, spec={"clusterIP": rng.choice(("None", "")), "ports": [{"port": 80}]})
    forms: tuple[tuple[str, Any, Any], ...] = (
        ("FQDN", [{"addresses": ["example.org"]}], [{"port": 80}]),
        ("FQDN", [{"addresses": ["a.example"], "conditions": {"ready": True}}], [{"name": "", "port": 80,
            "protocol": "TCP"}]),
        ("IPv6", [{"addresses": ["2001:db8::1"]}], [{"port": 80}]),
        ("IPv4", [{"addresses": ["192.0.2.1"], "conditions": None, "hostname": "a", "hints": {}}], [{}]),
        ("IPv4", [{"addresses": [f"198.18.{n // 250}.{n % 250 + 1}"]} for n in range(1000)], [{"port": 80}]),
        ("IPv4", [{"addresses": ["192.0.2.1"]}], many({"name": "p", "port": 1}, 99)),
        ("IPv4", None, None),
        ("IPv4", [{"addresses": ["192.0.2.1"], "nodeName": "node-1", "zone": "", "targetRef": {}}] * 2,
            [{"port": None}]),
    )  # fmt: skip
    created = [service]
    for index, (kind, endpoints, ports) in enumerate(rng.sample(forms, 3)):
        meta = {
            "labels": {
                "kubernetes.io/service-name": name,
                **({"endpointslice.kubernetes.io/managed-by": "x"} if index else {}),
            }
        }
        created.append(
            _made(
                "discovery.k8s.io/v1",
                "EndpointSlice",
                f"{name}-{index}",
                meta,
                addressType=kind,
                endpoints=endpoints,
                ports=ports,
            )
        )
    return [*created, _ingress(name, f"{name}.example", name)]


def many_ports(rng: random.Random, number: int) -> list[Obj]:
    protocol = rng.choice(("TCP", "UDP", "SCTP"))
    ports = [{"name": f"p{n}", "port": n + 1, "protocol": protocol} for n in range(rng.choice((400, 3000)))]
    spec = {
        "selector": {"app": rng.choice(("web", "canary"))},
        "ports": ports,
        "externalIPs": [f"198.51.100.{n}" for n in range(1, 6)],
    }
    return [_made("v1", "Service", f"ports{number}", spec=spec)]


def aliases(rng: random.Random, number: int) -> list[Obj]:
    """External names that lead to each other in a circle."""
    names = [f"alias{number}-{n}" for n in range(3)]
    domain = rng.choice(("svc.cluster.local", "svc.cluster.local."))
    spaces = ("odd-1", "odd-2", "odd-0")
    return [
        _made("v1", "Service", one, spec={"type": "ExternalName",
            "externalName": f"{names[n - 1]}.{rng.choice(spaces)}.{domain}"})
        for n, one in enumerate(names)
    ]  # fmt: skip


def policies(rng: random.Random, number: int) -> list[Obj]:
    """Many policies for the same pods."""
    peers = [{"ipBlock": {"cidr": "0.0.0.0/0", "except": [f"10.{n}.0.0/16" for n in range(99)]}}, {"podSelector": {}}]
    rule = {"from": peers, "ports": [{"port": 1, "endPort": 65535}, {"port": "http"}, {}]}
    spec = {"podSelector": {}, "ingress": [rule, {}], "egress": [{}], "policyTypes": ["Ingress", "Egress"]}
    return [_made("networking.k8s.io/v1", "NetworkPolicy", f"policy{number}-{n}", spec=spec) for n in range(20)]


def huge_pods(rng: random.Random, number: int) -> list[Obj]:
    """Amounts at the limits, with and without a node."""
    amount = rng.choice(values.QUANTITIES)
    resources = {
        rng.choice(("requests", "limits")): {
            rng.choice(("cpu", "memory", "ephemeral-storage", "example.org/x")): amount
        }
    }
    container = {"name": "c", "image": TOOLBOX, "command": ["sleep", "1000"], "resources": resources}
    grace = rng.choice((None, 0, 1, values.I64, values.I64 // 10**9))
    spec = {"containers": [container], "terminationGracePeriodSeconds": grace}
    return [
        _made("v1", "Pod", f"huge{number}-{n}", spec={**spec, **({"nodeName": node} if node else {})})
        for n, node in enumerate(("", "node-1", "e2e"))
    ]


SETS = (certificates, slices, many_ports, aliases, policies, huge_pods)
