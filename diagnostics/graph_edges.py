"""Decides whether one edge of the application graph resolves. All functions are pure."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import Literal, NamedTuple, get_args

from apimachinery import Obj

#: From best to worst. "affected" leads to something that is not ready, although the edge itself resolves.
EdgeStatus = Literal["ok", "unknown", "affected", "broken"]


class EdgeState(NamedTuple):
    status: EdgeStatus
    reason: str = ""


#: Takes the referenced object, or None if it does not exist.
Check = Callable[[Obj | None], EdgeState]
_OK = EdgeState("ok")
_MISSING = EdgeState("broken", "it does not exist")
#: Every pod mounts this ConfigMap with its ServiceAccount token.
_ROOT_CA = "kube-root-ca.crt"
_DATA_REFERENCES = {
    "configMap": "ConfigMap",
    "configMapRef": "ConfigMap",
    "configMapKeyRef": "ConfigMap",
    "secret": "Secret",
    "secretRef": "Secret",
    "secretKeyRef": "Secret",
}


def worst(states: Iterable[EdgeState]) -> EdgeState:
    return max(states, key=lambda state: get_args(EdgeStatus).index(state.status), default=_OK)


def _condition(status: Obj | None, type_: str) -> Obj:
    return next((item for item in (status or {}).get("conditions") or () if item["type"] == type_), {})


def _containers(spec: Obj) -> list[Obj]:
    return [*(spec.get("initContainers") or ()), *spec["containers"]]


def is_ready(pod: Obj) -> bool:
    return _condition(pod.get("status"), "Ready").get("status") == "True" and not pod["metadata"].get(
        "deletionTimestamp"
    )


def pod_readiness(pod: Obj, problem: str) -> EdgeState:
    """Checks the edge from a workload to its pod. `problem` is what `why` reads from the pod's status."""
    if problem:
        return EdgeState("broken", problem)
    if is_ready(pod) or (pod.get("status") or {}).get("phase") == "Succeeded":
        return _OK
    return EdgeState("affected", "the pod is not ready")


def service_backends(service: Obj, pods: Sequence[Obj]) -> EdgeState:
    """Checks the edge from a Service to the pods that it selects of one workload."""
    if not pods:
        return EdgeState("broken", "it has no running pods")
    declared = [port for pod in pods for container in _containers(pod["spec"]) for port in container.get("ports") or ()]
    states = []
    for port in service["spec"].get("ports") or ():
        target, protocol = port.get("targetPort") or port["port"], port.get("protocol", "TCP")
        candidates = [item for item in declared if item.get("protocol", "TCP") == protocol]
        if any(target in (item.get("name"), item["containerPort"]) for item in candidates):
            continue
        if isinstance(target, str):
            states.append(EdgeState("broken", f'no container has a {protocol} port named "{target}" (targetPort)'))
        elif declared:  # a process may listen on a port that its container does not declare
            states.append(EdgeState("unknown", f"no container declares targetPort {target}/{protocol}; trace it"))
    if not any(map(is_ready, pods)) and not service["spec"].get("publishNotReadyAddresses"):
        states.append(EdgeState("affected", "no pod is ready"))
    return worst(states)


def service_port(port: int | str | None, service: Obj | None) -> EdgeState:
    """Checks that a Service has the port, by number or name, that a route refers to."""
    if service is None:
        return _MISSING
    ports = service["spec"].get("ports") or ()
    if any(port in (item["port"], item.get("name", "")) for item in ports):
        return _OK
    if service["spec"].get("type") == "ExternalName":
        return EdgeState("unknown", "the ports of an ExternalName Service are unknown")
    available = ", ".join(str(item["port"]) for item in ports)
    return EdgeState("broken", f"it has no port {port}" + (f", only {available}" if available else ""))


def route_backend(route: Obj, backend: Obj, service: Obj | None) -> EdgeState:
    """Checks a backendRef of a Gateway API route, which needs a ReferenceGrant to cross namespaces."""
    state = service_port(backend.get("port"), service)
    if service is None or service["metadata"]["namespace"] == route["metadata"]["namespace"]:
        return state
    for parent in (route.get("status") or {}).get("parents") or ():
        condition = _condition(parent, "ResolvedRefs")
        if condition.get("reason") == "RefNotPermitted":
            return EdgeState("broken", f"RefNotPermitted: {condition.get('message', '')}")
    return worst((state, EdgeState("unknown", "its pods are in another namespace")))


def route_attachment(route: Obj, parent: Obj, gateway: Obj | None) -> EdgeState:
    """Checks that a Gateway has accepted a route; `parent` is one of the route's parentRefs."""

    def identity(reference: Obj) -> tuple[object, ...]:
        namespace = reference.get("namespace") or route["metadata"]["namespace"]
        return namespace, reference["name"], reference.get("sectionName"), reference.get("port")

    if gateway is None:
        return EdgeState("broken", "the Gateway does not exist")
    generation = route["metadata"].get("generation")
    for status in (route.get("status") or {}).get("parents") or ():
        accepted = _condition(status, "Accepted")
        if identity(status["parentRef"]) != identity(parent) or accepted.get("observedGeneration") not in (
            None,
            generation,
        ):
            continue
        if accepted.get("status") == "True":
            return _OK
        if accepted.get("status") == "False":
            return EdgeState("broken", f"{accepted.get('reason')}: {accepted.get('message', '')}")
    return EdgeState("unknown", "no controller has accepted or rejected the route")


def data_keys(keys: Sequence[str], optional: bool, obj: Obj | None) -> EdgeState:
    """Checks that a ConfigMap or Secret exists and has these keys."""
    if optional:
        return EdgeState("ok", "optional")
    if obj is None:
        return _MISSING
    missing = set(keys).difference(obj.get("data") or (), obj.get("binaryData") or ())
    return EdgeState("broken", f"it has no key {', '.join(sorted(missing))}") if missing else _OK


def claim_binding(is_template: bool, claim: Obj | None) -> EdgeState:
    """Checks that a PVC is bound. That of a workload without pods may be waiting for its first consumer."""
    if claim is None:
        return _MISSING
    phase = (claim.get("status") or {}).get("phase", "Pending")
    if phase == "Bound":
        return _OK
    return EdgeState("unknown" if is_template and phase == "Pending" else "broken", f"it is {phase}, not Bound")


def volume_binding(claim: Obj, volume: Obj | None) -> EdgeState:
    """Checks that the PersistentVolume that a PVC names is bound to that PVC."""
    if volume is None:
        return _MISSING
    if (volume["spec"].get("claimRef") or {}).get("uid") == claim["metadata"]["uid"]:
        return _OK
    return EdgeState("broken", "it is not bound to this PVC")


def pod_references(spec: Obj, pod_name: str, is_template: bool) -> Iterator[tuple[str, str, Check]]:
    """Yields kind, name and check of each PVC, ConfigMap and Secret in a pod's volumes and environment."""
    sources: list[Obj] = []
    for volume in spec.get("volumes") or ():
        sources += [volume, *((volume.get("projected") or {}).get("sources") or ())]
        if claim := volume.get("persistentVolumeClaim"):
            yield "PersistentVolumeClaim", claim["claimName"], partial(claim_binding, is_template)
        elif volume.get("ephemeral") and not is_template:
            yield "PersistentVolumeClaim", f"{pod_name}-{volume['name']}", partial(claim_binding, False)
    for container in _containers(spec):
        sources += container.get("envFrom") or ()
        sources += [variable.get("valueFrom") or {} for variable in container.get("env") or ()]
    for source in sources:
        for field, kind in _DATA_REFERENCES.items():
            reference = source.get(field) or {}
            name = reference.get("name") or reference.get("secretName")
            if name and name != _ROOT_CA:
                keys = [item["key"] for item in reference.get("items") or [reference] if "key" in item]
                yield kind, name, partial(data_keys, keys, bool(reference.get("optional")))
