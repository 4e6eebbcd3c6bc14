"""Reads and writes the fields behind the scale subresource of a custom resource."""

from typing import Any

from apimachinery import Obj
from apimachinery.fields import Errors, Path, invalid

_MAX_REPLICAS = (1 << 31) - 1
_GO_TYPES = {str: "string", bool: "bool", float: "float64", int: "int64", dict: "map[string]interface {}"}


class WrongTypeError(ValueError):
    """The value at the path is not of the expected type; the text is upstream's."""


class ScalePaths:
    """The replicas and selector paths in a CRD's `subresources.scale`, each starting with a dot."""

    def __init__(self, scale: Obj) -> None:
        self.spec: str = scale["specReplicasPath"]
        self.status: str = scale["statusReplicasPath"]
        self.selector: str = scale.get("labelSelectorPath") or ""

    def replicas(self, obj: Obj) -> int | None:
        """Returns the value at specReplicasPath, or None if absent. Raises `WrongTypeError`."""
        return at(obj, self.spec, int)

    def status_replicas(self, obj: Obj) -> int:
        return at(obj, self.status, int) or 0

    def selector_text(self, obj: Obj) -> str:
        return (at(obj, self.selector, str) or "") if self.selector else ""

    def set_replicas(self, obj: Obj, count: int) -> None:
        *way, last = _names(self.spec)
        for name in way:
            inner = obj.get(name)
            inner = obj[name] = dict(inner) if isinstance(inner, dict) else {}
            obj = inner
        obj[last] = count

    def check_spec(self, obj: Obj) -> Errors:
        return _count(obj, self.spec)

    def check_status(self, obj: Obj) -> Errors:
        yield from _count(obj, self.status)
        try:
            self.selector_text(obj)
        except WrongTypeError as error:
            yield invalid(Path(self.selector), "", str(error))


def _names(path: str) -> list[str]:
    return path.removeprefix(".").split(".")


def at(obj: Obj, path: str, kind: type) -> Any:
    """The value at a path of names, None if absent or below a null. Raises WrongTypeError."""
    value: Any = obj
    way = ""
    for name in _names(path):
        if value is not None and not isinstance(value, dict):
            raise _wrong(way, value, "map[string]interface{}")
        if value is None or name not in value:
            return None
        way, value = f"{way}.{name}", value[name]
    if type(value) is not kind:
        raise _wrong(way, value, _GO_TYPES[kind])
    return value


def _wrong(way: str, value: Any, expected: str) -> WrongTypeError:
    actual = "<nil>" if value is None else _GO_TYPES.get(type(value), "[]interface {}")
    return WrongTypeError(f"{way} accessor error: {value} is of the type {actual}, expected {expected}")


def _count(obj: Obj, path: str) -> Errors:
    place = Path(path)
    try:
        count = at(obj, path, int) or 0
    except WrongTypeError as error:
        return [invalid(place, 0, str(error))]
    if count < 0:
        return [invalid(place, count, "should be a non-negative integer")]
    if count > _MAX_REPLICAS:
        return [invalid(place, count, f"should be less than or equal to {_MAX_REPLICAS}")]
    return []
