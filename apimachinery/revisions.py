"""Parses resourceVersions from clients: datastore revisions, as unsigned 64-bit decimal numbers."""

from apimachinery.fields import quote
from apimachinery.integers import UINT64_LIMIT, parse_unsigned


def parse(text: str) -> int:
    """Parses a resourceVersion. Raises ValueError with upstream's message."""
    if (number := parse_unsigned(text)) is not None and number < UINT64_LIMIT:
        return number
    reason = "invalid syntax" if number is None else "value out of range"
    raise ValueError(f"strconv.ParseUint: parsing {quote(text)}: {reason}")
