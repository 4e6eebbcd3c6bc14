"""Ingresses and IngressClasses: validation, warnings and table columns."""

from apimachinery import Obj, names
from apimachinery.fields import Errors, Path, invalid
from apimachinery.kind import Kind, ValidationRules
from kinds.parts.field_rules import TypeValidator
from kinds.parts.ip_validation import format_load_balancer_addresses, validate_load_balancer_status
from kinds.parts.table_cells import AGE, MARKED_NAME, NAME, NONE, Cells, name_with_default_marker

CLASS_ANNOTATION = "kubernetes.io/ingress.class"


def validate(obj: Obj) -> Errors:
    annotation = ((obj.get("metadata") or {}).get("annotations") or {}).get(CLASS_ANNOTATION)
    class_name = (obj.get("spec") or {}).get("ingressClassName")
    if annotation is None or class_name is None or annotation == class_name:
        return []
    field_path = Path("annotations", CLASS_ANNOTATION)
    return [invalid(field_path, annotation, "must match `ingressClassName` when both are specified")]


def _validate_rule(rule: Obj, path: Path) -> Errors:
    host = rule.get("host") or ""
    detail = "must be a DNS name, not an IP address"
    return [invalid(path.child("host"), host, detail)] if host and not names.ip_address(host) else []


def _validate_http_path(http_path: Obj, path: Path) -> Errors:
    kind = http_path.get("pathType")
    text = http_path.get("path") or ""
    field_path = path.child("path")
    is_strict = kind in {"Exact", "Prefix"}
    if (is_strict or (kind == "ImplementationSpecific" and text)) and not text.startswith("/"):
        yield invalid(field_path, text, "must be an absolute path")
    if not is_strict:
        return
    for sequence in ("//", "/./", "/../", "%2f", "%2F"):
        if sequence in text:
            yield invalid(field_path, text, f"must not contain '{sequence}'")
    yield from [
        invalid(field_path, text, f"cannot end with '{sequence}'")
        for sequence in ("/..", "/.")
        if text.endswith(sequence)
    ]


def _validate_backend(backend: Obj, path: Path) -> Errors:
    """Validates a backend's `resource`, unless it also has a `service`."""
    resource = backend.get("resource") if backend.get("service") is None else None
    return [] if resource is None else _validate_reference(resource, path.child("resource"))


#: The type is shared with others, which have other rules.
_validate_reference = TypeValidator("networking.v1.IngressClassParametersReference")
PARTS = {"HTTPIngressPath": _validate_http_path, "IngressBackend": _validate_backend, "IngressRule": _validate_rule}


def warnings(obj: Obj, old: Obj | None) -> list[str]:
    has_annotation = CLASS_ANNOTATION in (obj["metadata"].get("annotations") or ())
    if old is not None or not has_annotation or obj["spec"].get("ingressClassName") is not None:
        return []
    return [f"annotation \"{CLASS_ANNOTATION}\" is deprecated, please use 'spec.ingressClassName' instead"]


def table_row(obj: Obj, now: float) -> Cells:
    spec = obj.get("spec") or {}
    rules = spec.get("rules") or []
    named = [index for index, rule in enumerate(rules) if rule.get("host")][:3]
    more = len(named) == 3 and named[-1] < len(rules) - 1
    hosts = ",".join(rules[index]["host"] for index in named) or "*"
    return [
        f"{hosts} + {len(rules) - 3} more..." if more else hosts,
        format_load_balancer_addresses(obj.get("status") or {}),
        "80, 443" if spec.get("tls") else "80",
    ]


INGRESS = Kind(
    "networking.k8s.io/v1 ingresses Ingress n all short=ing status:status key=ingress",
    rules=ValidationRules(
        parts=PARTS,
        create=validate,
        create_on_update=False,
        meta_on_update=True,
        subresources={"status": validate_load_balancer_status},
    ),
    warnings=warnings,
    columns=(
        NAME,
        "Class|string||0|The IngressClass which configures it.|spec.ingressClassName=<none>",
        "Hosts|string||0|Hosts the rules are for.",
        "Address|string||0|Where its load balancer listens.",
        "Ports|string||0|Ports which it opens.",
        AGE,
    ),
    row=table_row,
    initial_status={"loadBalancer": {}},
    generation_fields=("spec",),
)


def ingress_class_table_row(obj: Obj, now: float) -> Cells:
    name_cell = name_with_default_marker(obj, "ingressclass.kubernetes.io/is-default-class")
    target = NONE
    if (parameters := (obj.get("spec") or {}).get("parameters")) is not None:
        group = f".{parameters['apiGroup']}" if parameters.get("apiGroup") is not None else ""
        target = f"{parameters.get('kind') or ''}{group}/{parameters.get('name') or ''}"
    return [name_cell, target]


INGRESS_CLASS = Kind(
    "networking.k8s.io/v1 ingressclasses IngressClass c all",
    rules=ValidationRules(meta_on_update=True),
    columns=(
        MARKED_NAME,
        "Controller|string||0|The controller which handles this class.|spec.controller",
        "Parameters|string||0|The object with additional parameters.",
        AGE,
    ),
    row=ingress_class_table_row,
    generation_fields=("spec",),
)
