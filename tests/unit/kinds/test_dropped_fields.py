"""Each field of a feature that is off is dropped, wherever `make kubernetes` has found it."""

from typing import Any

import orjson
import pytest

from apimachinery.schema import definitions
from kinds import write_strategy

DROPPED = orjson.loads(definitions.read_data_file("dropped.json"))


def nested(names: list[str], value: Any) -> Any:
    for name in reversed(names):
        value = [value] if name == "*" else {name: value}
    return value


@pytest.mark.parametrize("kind", DROPPED)
def test_only_disabled_field_is_dropped(kind: str) -> None:
    for *above, last in (path.split(".") for path in DROPPED[kind]):
        obj = nested(above, {last: "x", "neighbour": "y"})
        write_strategy._drop_fields([obj], write_strategy._disabled_fields()[kind])
        assert obj == nested(above, {"neighbour": "y"})
