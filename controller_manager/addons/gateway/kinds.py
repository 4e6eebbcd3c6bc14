"""Typed views of the Gateway API kinds. All route kinds share one view, since most of their fields are alike.

Parts that are only translated stay JSON; the CRDs guarantee their fields and defaults.
"""

# No `from __future__ import annotations`: msgspec would compile each annotation again at every start.

from msgspec import Struct

from apimachinery import Obj
from kubeclient.views import LabelSelector, Meta

GROUP = "gateway.networking.k8s.io"
API_PATH = f"/apis/{GROUP}/v1"


class ParentRef(Struct, frozen=True):
    name: str
    group: str = GROUP
    kind: str = "Gateway"
    namespace: str | None = None
    sectionName: str | None = None
    port: int | None = None


class ObjectRef(Struct, frozen=True):
    """A reference to a backend, Secret or ConfigMap. Port, weight and filters apply only to backends."""

    name: str
    kind: str = "Secret"
    group: str = ""
    namespace: str = ""
    port: int = 0
    weight: int = 1
    filters: list[Obj] = []


# -- Gateways and their listeners


class UntypedResource(Struct, frozen=True):
    """A GatewayClass, ReferenceGrant or BackendTLSPolicy."""

    metadata: Meta
    spec: Obj
    status: Obj = {}


class FromNamespaces(Struct, frozen=True, rename={"where": "from"}):
    where: str = "Same"  # All, Same, Selector, None
    selector: LabelSelector = LabelSelector()


class RouteKind(Struct, frozen=True):
    kind: str
    group: str = GROUP


class AllowedRoutes(Struct, frozen=True):
    namespaces: FromNamespaces = FromNamespaces()
    kinds: list[RouteKind] = []


class ListenerTls(Struct, frozen=True):
    mode: str = "Terminate"
    certificateRefs: list[ObjectRef] = []


class Listener(Struct, frozen=True):
    name: str
    port: int
    protocol: str
    hostname: str = ""
    tls: ListenerTls | None = None
    allowedRoutes: AllowedRoutes = AllowedRoutes()


class FrontendTlsValidation(Struct, frozen=True):
    """A Gateway's settings for validating client certificates."""

    caCertificateRefs: list[ObjectRef] = []
    mode: str = "AllowValidOnly"


class GatewaySpec(Struct, frozen=True):
    gatewayClassName: str = ""
    #: Only a ListenerSet has it.
    parentRef: ParentRef | None = None
    listeners: list[Listener] = []
    addresses: list[dict[str, str]] = []
    allowedListeners: dict[str, FromNamespaces] = {}
    infrastructure: Obj = {}
    #: `frontend` for client connections, by port; `backend` for connections to backends.
    tls: Obj = {}


class Gateway(Struct, frozen=True):
    """A Gateway, or a ListenerSet that adds listeners to a Gateway."""

    metadata: Meta
    spec: GatewaySpec = GatewaySpec()
    status: Obj = {}


# -- Routes


class GatewayRouteRule(Struct, frozen=True):
    matches: list[Obj] = []
    filters: list[Obj] = []
    backendRefs: list[ObjectRef] = []
    timeouts: dict[str, str] = {}
    #: Only the experimental channel has it.
    retry: Obj | None = None


class RouteSpec(Struct, frozen=True):
    parentRefs: list[ParentRef] = []
    hostnames: list[str] = []
    rules: list[GatewayRouteRule] = []


class Route(Struct, frozen=True):
    metadata: Meta
    spec: RouteSpec = RouteSpec()
    status: Obj = {}
