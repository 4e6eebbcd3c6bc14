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
        return nested_value(obj, self.spec, int)

    def status_replicas(self, obj: Obj) -> int:
        return nested_value(obj, self.status, int) or 0

    def selector_text(self, obj: Obj) -> str:
        return (nested_value(obj, self.selector, str) or "") if self.selector else ""

    def set_replicas(self, obj: Obj, count: int) -> None:
        *parents, last = _names(self.spec)
        for name in parents:
            inner = obj.get(name)
            inner = obj[name] = dict(inner) if isinstance(inner, dict) else {}
            obj = inner
        obj[last] = count

    def check_spec(self, obj: Obj) -> Errors:
        return _validate_replicas(obj, self.spec)

    def check_status(self, obj: Obj) -> Errors:
        yield from _validate_replicas(obj, self.status)
        try:
            self.selector_text(obj)
        except WrongTypeError as error:
            yield invalid(Path(self.selector), "", str(error))


def _names(path: str) -> list[str]:
    return path.removeprefix(".").split(".")


def nested_value(obj: Obj, path: str, expected_type: type) -> Any:
    """Returns the value at a dotted path such as `.spec.replicas`, or None if it is absent or below a null.

    Raises WrongTypeError if the value is not of `expected_type`.
    """
    value: Any = obj
    prefix = ""
    for name in _names(path):
        if value is not None and not isinstance(value, dict):
            raise _type_error(prefix, value, "map[string]interface{}")
        if value is None or name not in value:
            return None
        prefix = f"{prefix}.{name}"
        value = value[name]
    if type(value) is not expected_type:
        raise _type_error(prefix, value, _GO_TYPES[expected_type])
    return value


def _type_error(prefix: str, value: Any, expected: str) -> WrongTypeError:
    actual = "<nil>" if value is None else _GO_TYPES.get(type(value), "[]interface {}")
    return WrongTypeError(f"{prefix} accessor error: {value} is of the type {actual}, expected {expected}")


def _validate_replicas(obj: Obj, path: str) -> Errors:
    field_path = Path(path)
    try:
        count = nested_value(obj, path, int) or 0
    except WrongTypeError as error:
        return [invalid(field_path, 0, str(error))]
    if count < 0:
        return [invalid(field_path, count, "should be a non-negative integer")]
    if count > _MAX_REPLICAS:
        return [invalid(field_path, count, f"should be less than or equal to {_MAX_REPLICAS}")]
    return []
