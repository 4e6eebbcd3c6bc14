"""Converts DRA objects between `resource.k8s.io/v1` and v1beta1.

v1beta1 has the fields of `exactly` in the request itself, and the fields of a device under `basic`.
"""

import copy
from collections.abc import Iterator

from apimachinery import Obj

_EXACTLY = ("deviceClassName", "selectors", "allocationMode", "count", "adminAccess", "tolerations", "capacity")


def _requests_or_devices(obj: Obj) -> Iterator[Obj]:
    """The requests of a claim or a template, or the devices of a slice."""
    spec = obj.get("spec") or {}
    devices = (spec.get("spec") or spec).get("devices") or {}
    yield from devices if isinstance(devices, list) else devices.get("requests") or ()


def to_v1(obj: Obj) -> Obj:
    """Returns a v1 copy of a ResourceClaim, its template or a ResourceSlice in any version."""
    obj = copy.deepcopy(obj)
    for part in _requests_or_devices(obj):
        part |= part.pop("basic", None) or {}
        moved = {name: part.pop(name) for name in _EXACTLY if name in part} if "driver" not in obj["spec"] else {}
        if any(value or value is False for value in moved.values()):
            part["exactly"] = moved
    return obj


def to_v1beta1(obj: Obj) -> Obj:
    """Returns a v1beta1 copy of a ResourceClaim, its template or a ResourceSlice in any later version."""
    obj = copy.deepcopy(obj)
    for part in _requests_or_devices(obj):
        if "driver" in obj["spec"]:
            part["basic"] = {name: part.pop(name) for name in [*part] if name != "name"}
        else:
            part |= part.pop("exactly", None) or {"deviceClassName": ""}
    return obj


CONVERSIONS = {"resource.k8s.io/v1": to_v1, "resource.k8s.io/v1beta1": to_v1beta1}
