"""Ingresses and IngressClasses: validation, warnings and table columns."""

from apimachinery import Obj, names
from apimachinery.fields import Errors, Path, invalid
from apimachinery.kind import Kind, Rules
from kinds.parts.addresses import balancer_addresses, load_balancer_status
from kinds.parts.field_rules import TypeValidator
from kinds.parts.table_cells import AGE, MARKED_NAME, NAME, NONE, Cells, marked_name

CLASS_ANNOTATION = "kubernetes.io/ingress.class"


def validate(obj: Obj) -> Errors:
    annotation = ((obj.get("metadata") or {}).get("annotations") or {}).get(CLASS_ANNOTATION)
    chosen = (obj.get("spec") or {}).get("ingressClassName")
    if annotation is None or chosen is None or annotation == chosen:
        return []
    place = Path("annotations", CLASS_ANNOTATION)
    return [invalid(place, annotation, "must match `ingressClassName` when both are specified")]


def _rule(rule: Obj, path: Path) -> Errors:
    host = rule.get("host") or ""
    detail = "must be a DNS name, not an IP address"
    return [invalid(path.child("host"), host, detail)] if host and not names.ip_address(host) else []


def _path(one: Obj, path: Path) -> Errors:
    kind, text, where = one.get("pathType"), one.get("path") or "", path.child("path")
    is_strict = kind in {"Exact", "Prefix"}
    if (is_strict or (kind == "ImplementationSpecific" and text)) and not text.startswith("/"):
        yield invalid(where, text, "must be an absolute path")
    if not is_strict:
        return
    for mark in ("//", "/./", "/../", "%2f", "%2F"):
        if mark in text:
            yield invalid(where, text, f"must not contain '{mark}'")
    yield from [invalid(where, text, f"cannot end with '{mark}'") for mark in ("/..", "/.") if text.endswith(mark)]


def _backend(backend: Obj, path: Path) -> Errors:
    """Validates a backend's `resource`, unless it also has a `service`."""
    resource = backend.get("resource") if backend.get("service") is None else None
    return [] if resource is None else _reference(resource, path.child("resource"))


#: The type is shared with others, which have other rules.
_reference = TypeValidator("networking.v1.IngressClassParametersReference")
PARTS = {"HTTPIngressPath": _path, "IngressBackend": _backend, "IngressRule": _rule}


def warnings(obj: Obj, old: Obj | None) -> list[str]:
    is_old = CLASS_ANNOTATION in (obj["metadata"].get("annotations") or ())
    if old is not None or not is_old or obj["spec"].get("ingressClassName") is not None:
        return []
    return [f"annotation \"{CLASS_ANNOTATION}\" is deprecated, please use 'spec.ingressClassName' instead"]


def row(obj: Obj, now: float) -> Cells:
    spec = obj.get("spec") or {}
    rules = spec.get("rules") or []
    named = [index for index, rule in enumerate(rules) if rule.get("host")][:3]
    more = len(named) == 3 and named[-1] < len(rules) - 1
    shown = ",".join(rules[index]["host"] for index in named) or "*"
    return [
        f"{shown} + {len(rules) - 3} more..." if more else shown,
        balancer_addresses(obj.get("status") or {}),
        "80, 443" if spec.get("tls") else "80",
    ]


INGRESS = Kind(
    "networking.k8s.io/v1 ingresses Ingress n all short=ing status:status key=ingress",
    rules=Rules(
        parts=PARTS,
        create=validate,
        create_on_update=False,
        meta_on_update=True,
        subresources={"status": load_balancer_status},
    ),
    advice=warnings,
    columns=(
        NAME,
        "Class|string||0|The IngressClass which configures it.|spec.ingressClassName=<none>",
        "Hosts|string||0|Hosts the rules are for.",
        "Address|string||0|Where its load balancer listens.",
        "Ports|string||0|Ports which it opens.",
        AGE,
    ),
    row=row,
    first_status={"loadBalancer": {}},
    generation=("spec",),
)


def class_row(obj: Obj, now: float) -> Cells:
    shown, target = marked_name(obj, "ingressclass.kubernetes.io/is-default-class"), NONE
    if (parameters := (obj.get("spec") or {}).get("parameters")) is not None:
        group = f".{parameters['apiGroup']}" if parameters.get("apiGroup") is not None else ""
        target = f"{parameters.get('kind') or ''}{group}/{parameters.get('name') or ''}"
    return [shown, target]


INGRESS_CLASS = Kind(
    "networking.k8s.io/v1 ingressclasses IngressClass c all",
    rules=Rules(meta_on_update=True),
    columns=(
        MARKED_NAME,
        "Controller|string||0|The controller which handles this class.|spec.controller",
        "Parameters|string||0|The object with additional parameters.",
        AGE,
    ),
    row=class_row,
    generation=("spec",),
)
