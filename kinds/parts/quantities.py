"""Converts resource amounts to the form in which they are stored: canonical text, rounded up to thousandths."""

from typing import Any

from apimachinery.quantity import Quantity
from component_base.string_cache import cached_if_short


@cached_if_short(4096)
def canonical_quantity(text: str, *, finest: bool = True) -> str:
    """Returns the canonical form of a resource quantity: `1000m` becomes `1`.

    Invalid text is returned unchanged, for validation to report. With `finest=False`, the quantity is rounded up to
    milli-units, the precision of resource lists.
    """
    try:
        amount = Quantity.parse(text)
    except ValueError:
        return text
    return str(amount if finest else amount.rounded_to_milli())


def round_quantities(amounts: dict[str, Any]) -> None:
    for name, amount in amounts.items():
        amounts[name] = canonical_quantity(str(amount), finest=False)


def round_resource_lists(obj: dict[str, Any], *fields: str) -> None:
    """Rounds the quantities in the named resource lists up to milli-units, in place; skips absent lists."""
    for field in fields:
        if isinstance(obj.get(field), dict):
            round_quantities(obj[field])
