"""A case is a few requests about one subject, made from the seed and its number alone, so that any can be repeated."""

from dataclasses import dataclass

from tools.compare.exchange import ComparedRequest


@dataclass(frozen=True)
class Case:
    """A sequence of requests; the report counts differences by `kind`."""

    kind: str
    steps: list[ComparedRequest]
