"""Parses the source and destination of a trace. Pure."""

import re
from ipaddress import ip_address
from urllib.parse import urlsplit

from msgspec import Struct

from diagnostics.trace.model import TraceUsageError

WORKLOADS = ("Deployment", "StatefulSet", "DaemonSet", "ReplicaSet", "Job")
_SPELLINGS = {
    "Pod": "po pod pods",
    "Service": "svc service services",
    "Node": "no node nodes",
    "Deployment": "deploy deployment deployments deployment.apps",
    "StatefulSet": "sts statefulset statefulsets statefulset.apps",
    "DaemonSet": "ds daemonset daemonsets daemonset.apps",
    "ReplicaSet": "rs replicaset replicasets replicaset.apps",
    "Job": "job jobs job.batch",
    "Ingress": "ing ingress ingresses ingress.networking.k8s.io",
    "HTTPRoute": "httproute httproutes httproute.gateway.networking.k8s.io",
}
_KINDS = {spelling: kind for kind, spellings in _SPELLINGS.items() for spelling in spellings.split()}
DEFAULT_PORTS = {"http": 80, "https": 443}
#: It cannot begin with a dash, since a host becomes the argument of a command.
_NAME = r"[a-z0-9_][a-z0-9_.-]{0,252}"
_OBJECT = re.compile(rf"(?:({_NAME})/)?({_NAME})/({_NAME})(?::([a-z0-9-]{{1,63}}))?")


class Source(Struct, frozen=True):
    #: An API kind, or "labels", "external" or "any".
    kind: str
    namespace: str
    #: For "external": its IP address, if given.
    name: str = ""
    labels: dict[str, str] = {}


class Destination(Struct, frozen=True):
    #: An API kind, or "" if `name` is a host name or IP address.
    kind: str
    namespace: str
    name: str
    #: A number, a name, or "" if not given.
    port: int | str = ""
    #: Only for URLs.
    scheme: str = ""
    path: str = "/"


def is_ip(text: str) -> bool:
    try:
        ip_address(text)
    except ValueError:
        return False
    return "%" not in text


def parse_source(text: str, namespace: str) -> Source:
    """Parses SOURCE of `skiffctl trace`. Raises TraceUsageError."""
    if text in ("external", "any"):
        return Source(text, namespace)
    if is_ip(text):
        return Source("external", namespace, str(ip_address(text)))
    if match := re.fullmatch(rf"(?:({_NAME})/)?labels:(.*)", text):
        pairs = [pair for pair in match[2].split(",") if pair]
        if all(re.fullmatch(r"[\w./-]+=[\w.-]*", pair) for pair in pairs):
            return Source("labels", match[1] or namespace, labels=dict(pair.split("=") for pair in pairs))
    match = _OBJECT.fullmatch(text.lower() if "/" in text else f"pod/{text}")
    if match and _KINDS.get(match[2]) in ("Pod", "Node", *WORKLOADS) and not match[4]:
        return Source(_KINDS[match[2]], match[1] or namespace, match[3])
    forms = "POD, [NAMESPACE/]KIND/NAME of a pod, workload or node, labels:KEY=VALUE, an IP address, external or any"
    raise TraceUsageError(f"invalid source {text!r}: use {forms}")


def parse_destination(text: str, namespace: str) -> Destination:
    """Parses DESTINATION of `skiffctl trace`. Raises TraceUsageError."""
    forms = "HOST:PORT, a URL, or [NAMESPACE/]KIND/NAME[:PORT] of a Service, pod, workload, Ingress or HTTPRoute"
    error = TraceUsageError(f"invalid destination {text!r}: use {forms}; ports are 1 to 65535")
    if match := _OBJECT.fullmatch(text.lower()):
        port: int | str = int(match[4]) if (match[4] or "").isdigit() else match[4] or ""
        if _KINDS.get(match[2], "Node") == "Node" or (isinstance(port, int) and not 0 < port < 65536):
            raise error
        return Destination(_KINDS[match[2]], match[1] or namespace, match[3], port)
    try:
        url = urlsplit(text if "://" in text else f"//{text}")
        host, number = url.hostname or "", url.port
    except ValueError:
        raise error from None
    if number == 0 or not (is_ip(host) or re.fullmatch(_NAME, host)):
        raise error
    host = str(ip_address(host)) if is_ip(host) else host
    scheme = url.scheme if url.scheme in DEFAULT_PORTS else ""
    return Destination("", namespace, host, number or DEFAULT_PORTS.get(scheme) or "", scheme, url.path or "/")
