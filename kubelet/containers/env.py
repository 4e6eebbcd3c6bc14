"""Builds a container's environment: envFrom, env in order with $(NAME) expanded, then unset Service variables.

The downward API resolvers here also serve downwardAPI volumes.
"""

import json
import re
from collections.abc import Mapping, Sequence

from msgspec import Struct

from apimachinery.quantity import Quantity
from component_base.hosts import authority
from kubeclient.views import BriefMeta, ServiceSpec
from kubelet.containers.config_inputs import ConfigError, ConfigObjects, NodeProperties, ObjectKey
from kubelet.containers.quantities import millis, of, whole
from kubelet.pod import Amount, Container, EnvSource, FieldRef, FileKeyRef, KeyRef, Pod, ResourceFieldRef

_SUBSCRIPT = re.compile(r"^(metadata\.(?:annotations|labels))\['(.+)'\]$")


def field_value(pod: Pod, ref: FieldRef, node: NodeProperties, pod_ips: tuple[str, ...]) -> str:
    """Resolves a downward API fieldRef. Raises ConfigError."""
    path, meta = ref.fieldPath, pod.metadata
    tables = {"metadata.labels": meta.labels or {}, "metadata.annotations": meta.annotations or {}}
    if subscript := _SUBSCRIPT.match(path):
        return tables[subscript[1]].get(subscript[2], "")
    if path in tables:
        # Quoted like Go's %q.
        pairs = sorted(tables[path].items())
        return "\n".join(f"{key}={json.dumps(value, ensure_ascii=False)}" for key, value in pairs)
    ips = node.ips if pod.spec.hostNetwork else pod_ips
    simple = {
        "metadata.name": meta.name,
        "metadata.namespace": meta.namespace,
        "metadata.uid": meta.uid,
        "spec.nodeName": pod.spec.nodeName or node.name,
        "spec.serviceAccountName": pod.spec.serviceAccountName,
        "status.hostIP": node.ips[0] if node.ips else "",
        "status.hostIPs": ",".join(node.ips),
        "status.podIP": ips[0] if ips else "",
        "status.podIPs": ",".join(ips),
    }
    if path not in simple:
        raise ConfigError(f"unsupported fieldPath: {path}")
    return simple[path]


def _default_limit(pod: Pod, resource: str, node: NodeProperties) -> Amount | None:
    """Returns the effective limit of a container that sets none: the pod-level limit, or node allocatable."""
    shared = of(pod.spec.resources.limits, resource) if pod.spec.resources is not None else None
    if shared is not None and Quantity.parse(shared):
        return shared
    node_amounts: dict[str, Amount] = {
        "cpu": f"{node.cpu_millis}m",
        "memory": node.memory_bytes,
        "ephemeral-storage": node.storage_bytes,
    }
    return node.allocatable.get(resource, node_amounts[resource]) if resource in node_amounts else None


def resource_value(pod: Pod, container: Container, ref: ResourceFieldRef, node: NodeProperties) -> str:
    """Resolves a downward API resourceFieldRef. Raises ConfigError."""
    target = pod.container(ref.containerName) if ref.containerName else container
    if target is None:
        raise ConfigError(f"container {ref.containerName} not found")
    kind, _, resource = ref.resource.partition(".")
    limits, requests = target.resources.limits, target.resources.requests
    amount = of(limits if kind == "limits" else requests, resource)
    if kind == "limits" and (amount is None or not Quantity.parse(amount)):
        amount = _default_limit(pod, resource, node)
    number = millis if resource == "cpu" else whole
    divisor = ref.divisor if str(ref.divisor) not in ("", "0") else 1
    return str(-(-number(amount or 0) // number(divisor)))


#: The size limit of an env file (`fileKeyRef`, KEP-3721). No environment can hold more.
MAX_BYTES = 1 << 20

# Possessive quantifiers prevent catastrophic backtracking.
_NOTHING = re.compile(r"[ \t]*+(?:#[^\n]*+)?(?:\n|\Z)")
_ASSIGNMENT = re.compile(r"[ \t]*+([^=\n]++)(?<![ \t])='([^']*+)'[ \t]*+(?:#[^\n]*+)?(?:\n|\Z)")
_EMPTY = re.compile(r"[ \t]*+([^=\n]++)(?<![ \t])=[ \t][^\n]*+(?:\n|\Z)")
_REFERENCE = re.compile(r"\$\$|\$\(([^)]*)\)")


class Service(Struct, frozen=True):
    metadata: BriefMeta
    spec: ServiceSpec = ServiceSpec()


def expand(text: str, values: Mapping[str, str], *, strict: bool = False) -> str:
    """Expands $(NAME); $$ is an escaped $. Unknown names stay as written, or raise KeyError if `strict`."""

    def substitute(match: re.Match[str]) -> str:
        name = match[1]
        if name is None:
            return "$"
        return values[name] if strict else values.get(name, match[0])

    return _REFERENCE.sub(substitute, text)


class EnvFileError(ValueError):
    """An env file has a syntax error. The message names the first invalid line."""


def read_variable(text: str, name: str) -> str:
    """Returns the value of variable `name` in an env file; "" if it is not set.

    Lines have the form NAME='value'. A value is taken literally and may have several lines. With a blank after the
    equals sign the value is empty, as in a shell. Nothing after the variable is read. Raises EnvFileError.
    """
    text = text.replace("\r\n", "\n")
    position = 0
    while position < len(text):
        found = _NOTHING.match(text, position) or _ASSIGNMENT.match(text, position) or _EMPTY.match(text, position)
        if found is None:
            line = text.count("\n", 0, position) + 1
            raise EnvFileError(f"line {line} does not match NAME='value'")
        if found.re is not _NOTHING and found[1] == name:
            return found[2] if found.re is _ASSIGNMENT else ""
        position = found.end()
    return ""


def make_environment(
    pod: Pod,
    container: Container,
    *,
    objects: ConfigObjects,
    services: Sequence[Service],
    node: NodeProperties,
    pod_ips: tuple[str, ...] = (),
) -> dict[str, str]:
    service_values = service_environment(services, pod.metadata.namespace, pod.spec.enableServiceLinks)
    result: dict[str, str] = {}
    for source in container.envFrom or ():
        for kind, ref, table in (
            ("configmap", source.configMapRef, objects.config_maps),
            ("secret", source.secretRef, objects.secrets),
        ):
            if ref is None:
                continue
            data = table.get(ref.name)
            if data is None and not ref.optional:
                raise ConfigError(f'{kind} "{ref.name}" not found')
            for key, content in (data or {}).items():
                result[source.prefix + key] = content.decode(errors="replace")
    known = service_values | result
    for variable in container.env or ():
        if variable.valueFrom is None:
            value: str | None = expand(variable.value, known)
        else:
            value = _from_source(pod, container, variable.valueFrom, objects, node, pod_ips)
        if value is not None:
            result[variable.name] = known[variable.name] = value
    return result | {name: text for name, text in service_values.items() if name not in result}


def _from_source(
    pod: Pod,
    container: Container,
    source: EnvSource,
    objects: ConfigObjects,
    node: NodeProperties,
    pod_ips: tuple[str, ...],
) -> str | None:
    if source.fieldRef is not None:
        return field_value(pod, source.fieldRef, node, pod_ips)
    if source.resourceFieldRef is not None:
        return resource_value(pod, container, source.resourceFieldRef, node)
    if source.configMapKeyRef is not None:
        return _key(pod, "ConfigMap", source.configMapKeyRef, objects.config_maps)
    if source.secretKeyRef is not None:
        return _key(pod, "Secret", source.secretKeyRef, objects.secrets)
    return _from_file(source.fileKeyRef, objects) if source.fileKeyRef is not None else ""


def _key(pod: Pod, kind: str, ref: KeyRef, table: Mapping[str, Mapping[str, bytes] | None]) -> str | None:
    data = table.get(ref.name)
    if data is not None and ref.key in data:
        return data[ref.key].decode(errors="replace")
    if ref.optional:
        return None
    if data is None:
        raise ConfigError(f'{kind.lower()} "{ref.name}" not found')
    raise ConfigError(f"couldn't find key {ref.key} in {kind} {pod.metadata.namespace}/{ref.name}")


def _from_file(ref: FileKeyRef, objects: ConfigObjects) -> str | None:
    """Resolves a fileKeyRef; None if it is optional and missing. An empty value counts as missing, as upstream."""
    content = objects.files.get((ref.volumeName, ref.path))
    try:
        value = read_variable(content.decode(errors="replace"), ref.key) if content is not None else ""
    except EnvFileError as error:
        raise ConfigError(f"couldn't parse env file {ref.path!r} of volume {ref.volumeName!r}: {error}") from error
    if value or ref.optional:
        return value or None
    if content is None:
        raise ConfigError(f"couldn't parse env file: volume {ref.volumeName!r} has no file {ref.path!r}")
    raise ConfigError(f"environment variable key {ref.key!r} not found in file {ref.path!r}")


def service_environment(services: Sequence[Service], namespace: str, links: bool) -> dict[str, str]:
    """Returns the Service environment variables, such as NAME_SERVICE_HOST.

    default/kubernetes is always included; the namespace's Services only if `links` (enableServiceLinks) is set.
    """
    chosen: dict[str, Service] = {}
    for service in services:
        meta = service.metadata
        if service.spec.clusterIP in ("", "None"):
            continue
        if meta.namespace == namespace and links:
            chosen[meta.name] = service
        elif (meta.namespace, meta.name) == ("default", "kubernetes"):
            chosen.setdefault(meta.name, service)
    return {name: text for _, service in sorted(chosen.items()) for name, text in _one_service(service).items()}


def _one_service(service: Service) -> dict[str, str]:
    prefix = service.metadata.name.upper().replace("-", "_")
    host, ports = service.spec.clusterIP, service.spec.ports
    out = {f"{prefix}_SERVICE_HOST": host}
    if ports:
        out[f"{prefix}_SERVICE_PORT"] = str(ports[0].port)
    for port in ports:
        if port.name:
            out[f"{prefix}_SERVICE_PORT_{port.name.upper().replace('-', '_')}"] = str(port.port)
    for port in ports:
        protocol = port.protocol.lower() or "tcp"
        url = f"{protocol}://{authority(host, port.port)}"
        out.setdefault(f"{prefix}_PORT", url)  # the first port wins
        stem = f"{prefix}_PORT_{port.port}_{protocol.upper()}"
        out |= {stem: url, f"{stem}_PROTO": protocol, f"{stem}_PORT": str(port.port), f"{stem}_ADDR": host}
    return out


def named_objects(pod: Pod, container: Container) -> set[ObjectKey]:
    """Returns the ConfigMaps and Secrets that the container's environment refers to."""
    origins = [variable.valueFrom for variable in container.env or () if variable.valueFrom is not None]
    maps = [*(source.configMapRef for source in container.envFrom or ()), *(one.configMapKeyRef for one in origins)]
    secrets = [*(source.secretRef for source in container.envFrom or ()), *(one.secretKeyRef for one in origins)]
    namespace = pod.metadata.namespace
    found = {("configmaps", namespace, one.name) for one in maps if one is not None}
    return found | {("secrets", namespace, one.name) for one in secrets if one is not None}
