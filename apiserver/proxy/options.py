"""The `--kubelet-*` flags, and the handlers of all log, streaming and proxy subresources."""

from functools import partial
from typing import NamedTuple

from apiserver.interfaces import Connector, Objects
from apiserver.proxy import logs
from apiserver.proxy.connections import container_path, port_forward_path, relay, stream
from apiserver.proxy.target import ProxyTargetResolver, Transport
from component_base.flags import FlagSet, Values
from component_base.rng import Rng, system_rng


def declare(flags: FlagSet) -> None:
    flags.string("kubelet-certificate-authority", "", "CA bundle that verifies kubelet serving certificates")
    flags.string("kubelet-client-certificate", "", "PEM client certificate for connections to kubelets")
    flags.string("kubelet-client-key", "", "PEM key of --kubelet-client-certificate")
    flags.port("kubelet-port", 10250, "kubelet port, if the Node's status has none")
    types = ("Hostname", "InternalDNS", "InternalIP", "ExternalDNS", "ExternalIP")
    flags.strings("kubelet-preferred-address-types", types, "which of a node's addresses to use, in this order")


class Proxies(NamedTuple):
    #: By (plural, subresource).
    connectors: dict[tuple[str, str], Connector]
    transport: Transport


def build(values: Values, objects: Objects, rng: Rng | None = None) -> Proxies:
    """Builds the proxy handlers. Raises FileNotFoundError or ssl.SSLError for a missing or mismatched key pair."""
    names = "kubelet-client-certificate", "kubelet-client-key", "kubelet-certificate-authority"
    transport = Transport(*(values[name] for name in names))
    locator = ProxyTargetResolver(
        objects, values["kubelet-preferred-address-types"], values["kubelet-port"], rng or system_rng()
    )
    connectors: dict[tuple[str, str], Connector] = {
        ("pods", "log"): partial(logs.answer, locator, transport),
        ("pods", "exec"): partial(stream, locator, transport, container_path),
        ("pods", "attach"): partial(stream, locator, transport, container_path),
        ("pods", "portforward"): partial(stream, locator, transport, port_forward_path),
        ("pods", "proxy"): partial(relay, transport, lambda call: locator.pod_port(call.namespace, call.name)),
        ("services", "proxy"): partial(relay, transport, lambda call: locator.service_port(call.namespace, call.name)),
        ("nodes", "proxy"): partial(relay, transport, lambda call: locator.node(call.name)),
    }
    return Proxies(connectors, transport)
