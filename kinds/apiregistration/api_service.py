"""APIServices: write strategy, validation and table columns."""

from apimachinery import Obj, names
from apimachinery.conditions import find_condition
from apimachinery.fields import SPEC, Errors, Path, invalid, quote, required
from apimachinery.kind import USER_METADATA_FIELDS, Kind, ValidationRules
from kinds.parts.table_cells import AGE, NAME, Cells

LOCAL_AVAILABLE_CONDITION = {
    "type": "Available",
    "status": "True",
    "reason": "Local",
    "message": "Local APIServices are always available",
}


def mark_local_available(obj: Obj, now: str) -> None:
    """Sets the Available condition on a local APIService: it names no Service, so this apiserver serves it."""
    if (obj.get("spec") or {}).get("service") is not None:
        return
    obj["status"] = {"conditions": [{**LOCAL_AVAILABLE_CONDITION, "lastTransitionTime": now}]}


def validate(obj: Obj) -> Errors:
    spec = obj.get("spec") or {}
    group = spec.get("group") or ""
    version = spec.get("version") or ""
    for field in ("generateName", "name"):
        name = (obj.get("metadata") or {}).get(field) or ""
        expected = f"{version}.{group}"
        if name not in ("", expected) and not names.path_segment(name):  # metadata validation rejects other names
            detail = f'must be `spec.version+"."+spec.group`: {quote(expected)}'
            yield invalid(Path("metadata", field), name, detail)
    if not group and version != "v1":
        yield required(SPEC.child("group"), "only v1 may have an empty group and it better be legacy kube")
    yield from [invalid(SPEC.child("version"), version, text) for text in names.dns1035_label(version)]
    if spec.get("service") is None and (bundle := spec.get("caBundle")):
        size = len(bundle) * 3 // 4 - bundle[-2:].count("=")
        yield invalid(SPEC.child("caBundle"), f"{size} bytes", "local APIServices may not have a caBundle")
    port = (spec.get("service") or {"port": 443}).get("port") or 0
    if messages := names.port_number(port):
        yield invalid(SPEC.child("service", "port"), port, f"port is not valid: {', '.join(messages)}")


def table_row(obj: Obj, now: float) -> Cells:
    service = (obj.get("spec") or {}).get("service")
    service_cell = "Local" if service is None else f"{service.get('namespace') or ''}/{service.get('name') or ''}"
    available = find_condition(obj, "Available")
    state = available.get("status", "Unknown")
    if state != "True" and available.get("reason"):
        state = f"{state} ({available['reason']})"
    return [service_cell, state]


API_SERVICE = Kind(
    "apiregistration.k8s.io/v1 apiservices APIService c all cat=api-extensions status:status "
    "key=apiregistration.k8s.io/apiservices",
    rules=ValidationRules(name=names.path_segment, create=validate, meta_on_update=True, core_finalizers=False),
    columns=(
        NAME,
        "Service|string||0|The Service that serves this API.",
        "Available|string||0|Whether this service is available.",
        AGE,
    ),
    row=table_row,
    initial_status={},
    requires_resource_version=True,
    prepare_for_create=mark_local_available,
    preserved_on_status_update=USER_METADATA_FIELDS,
)
