"""Helpers for controller owner references. Pure."""

from apimachinery import Obj


def controller_of(obj: Obj) -> Obj:
    """The reference to the owner that controls an object; empty if there is none."""
    return next((ref for ref in obj["metadata"].get("ownerReferences") or () if ref.get("controller")), {})


def controlled_by(objects: list[Obj] | None, owner: Obj) -> list[Obj]:
    return [obj for obj in objects or () if controller_of(obj).get("uid") == owner["metadata"]["uid"]]
