"""Resource amounts as integers for the runtime: millicores and bytes, rounded up, with upstream's bound of 64 bits."""

from collections.abc import Mapping

from apimachinery.quantity import Quantity
from kubelet.pod import Amount

MAX_INT64 = 2**63 - 1


def milli_value(amount: Amount) -> int:
    return min(Quantity.parse(amount).milli_value(), MAX_INT64)


def quantity_to_int(amount: Amount) -> int:
    """Returns a quantity as an integer, rounded up and capped at int64."""
    return min(Quantity.parse(amount).value(), MAX_INT64)


def get_quantity(resource_list: Mapping[str, Amount] | None, resource: str) -> Amount | None:
    return None if resource_list is None else resource_list.get(resource)
