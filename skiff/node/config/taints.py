"""The syntax of --node-taint."""


def parse_taint(text: str) -> dict[str, str]:
    """Splits `KEY=VALUE:EFFECT` or `KEY:EFFECT` into the fields of a Taint, without validating them."""
    pair, _, effect = text.rpartition(":")
    key, _, value = pair.partition("=")
    return {"key": key, "value": value, "effect": effect}
