"""Resource versions as clients send them: revisions of the store, as decimal numbers of 64 bits."""

from apimachinery.fields import quote

_BEYOND = 1 << 64


def parse(text: str) -> int:
    """Raises ValueError in upstream's words."""
    wrong = "invalid syntax"
    if text.isascii() and text.isdigit():
        digits = text.lstrip("0") or "0"
        if len(digits) <= 20 and int(digits) < _BEYOND:
            return int(digits)
        wrong = "value out of range"
    raise ValueError(f"strconv.ParseUint: parsing {quote(text)}: {wrong}")
