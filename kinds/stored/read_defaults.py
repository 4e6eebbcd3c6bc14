"""Fills in fields that are set at creation, for objects that were created before those fields existed.

Upstream: `defaultOnRead` in pkg/registry/core/service/storage and pkg/registry/core/persistentvolumeclaim/storage.
"""

from apimachinery import Obj


def apply_read_defaults(obj: Obj) -> None:
    """Fills in fields that old stored objects may lack, in place: a Service's IP families and a PVC's data source."""
    if obj["kind"] == "Service":
        _default_ip_families(obj["spec"])
    elif obj["kind"] == "PersistentVolumeClaim":
        _default_data_source(obj["spec"])


def _default_ip_families(spec: Obj) -> None:
    if spec.get("clusterIP"):
        spec.setdefault("clusterIPs", [spec["clusterIP"]])
    if spec["type"] == "ExternalName" or spec.get("ipFamilies") or not spec.get("clusterIPs"):
        return
    # A headless Service from before dual stack (1.21) has no address that shows its family; IPv4 is assumed.
    families = ["IPv6" if ":" in address else "IPv4" for address in spec["clusterIPs"]]
    if spec["clusterIPs"] == ["None"] and not spec.get("selector"):
        families.append("IPv6")
    spec["ipFamilies"] = families
    spec["ipFamilyPolicy"] = "SingleStack" if len(families) == 1 else "RequireDualStack"


def _default_data_source(spec: Obj) -> None:
    source = spec.get("dataSource")
    reference = spec.get("dataSourceRef")
    if source and not reference:
        spec["dataSourceRef"] = dict(source)
    elif reference and not source and not reference.get("namespace"):
        spec["dataSource"] = {field: value for field, value in reference.items() if field != "namespace"}
