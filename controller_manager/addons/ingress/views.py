"""Typed views of Ingress and IngressClass."""

from msgspec import Struct

from kubeclient.views import Meta, StatusWithLoadBalancer

INGRESSES = "/apis/networking.k8s.io/v1/ingresses"
CLASSES = "/apis/networking.k8s.io/v1/ingressclasses"
CLASS_ANNOTATION = "kubernetes.io/ingress.class"


class IngressPort(Struct, frozen=True):
    name: str = ""
    number: int = 0


class ServiceBackend(Struct, frozen=True):
    name: str = ""
    port: IngressPort = IngressPort()


class IngressBackend(Struct, frozen=True):
    """An Ingress backend. Without `service`, it refers to a resource of another kind."""

    service: ServiceBackend | None = None


class HttpPath(Struct, frozen=True):
    backend: IngressBackend
    path: str = ""
    pathType: str = ""


class HttpRule(Struct, frozen=True):
    paths: list[HttpPath] = []


class IngressRule(Struct, frozen=True):
    host: str = ""
    http: HttpRule | None = None


class IngressTls(Struct, frozen=True):
    hosts: list[str] = []
    secretName: str = ""


class IngressSpec(Struct, frozen=True):
    ingressClassName: str | None = None
    defaultBackend: IngressBackend | None = None
    rules: list[IngressRule] = []
    tls: list[IngressTls] = []


class Ingress(Struct, frozen=True):
    metadata: Meta
    spec: IngressSpec = IngressSpec()
    status: StatusWithLoadBalancer = StatusWithLoadBalancer()


def ingress_class_name(ingress: Ingress) -> str:
    return ingress.spec.ingressClassName or ingress.metadata.annotations.get(CLASS_ANNOTATION, "")


class IngressClassSpec(Struct, frozen=True):
    controller: str = ""


class IngressClass(Struct, frozen=True):
    metadata: Meta
    spec: IngressClassSpec = IngressClassSpec()
