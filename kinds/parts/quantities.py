"""Converts resource amounts to the form in which they are stored: canonical text, rounded up to thousandths."""

from typing import Any

from apimachinery.quantity import Quantity
from component_base.string_cache import cached_if_short


@cached_if_short(4096)
def canonical_quantity(text: str, *, finest: bool = True) -> str:
    """The canonical text of an amount (`1000m` becomes `1`); an invalid text is returned unchanged.

    Validation reports it later; this function must not fail. Without `finest`, the amount is rounded up to thousandths,
    the finest ones that the API supports in lists of resources.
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
