"""Helpers for controller owner references. Pure."""

from apimachinery import Obj


def controller_of(obj: Obj) -> Obj:
    """The reference to the owner that controls an object; empty if there is none."""
    return next((one for one in obj["metadata"].get("ownerReferences") or () if one.get("controller")), {})


def owned(objects: list[Obj] | None, owner: Obj) -> list[Obj]:
    return [one for one in objects or () if controller_of(one).get("uid") == owner["metadata"]["uid"]]
