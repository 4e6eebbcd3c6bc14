"""Resource versions as clients send them: revisions of the store, as decimal numbers of 64 bits."""

from apimachinery.fields import quote
from apimachinery.integers import BEYOND, natural


def parse(text: str) -> int:
    """Raises ValueError in upstream's words."""
    if (number := natural(text)) is not None and number < BEYOND:
        return number
    wrong = "invalid syntax" if number is None else "value out of range"
    raise ValueError(f"strconv.ParseUint: parsing {quote(text)}: {wrong}")
