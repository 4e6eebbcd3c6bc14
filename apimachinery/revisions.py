"""Parses resourceVersions from clients: datastore revisions, as unsigned 64-bit decimal numbers."""

from apimachinery.fields import quote
from apimachinery.integers import BEYOND, natural


def parse(text: str) -> int:
    """Parses a resourceVersion. Raises ValueError with upstream's message."""
    if (number := natural(text)) is not None and number < BEYOND:
        return number
    wrong = "invalid syntax" if number is None else "value out of range"
    raise ValueError(f"strconv.ParseUint: parsing {quote(text)}: {wrong}")
