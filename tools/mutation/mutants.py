"""A mutant as an edit of source text, and the probes that find the tests which could notice it."""

from collections.abc import Mapping
from dataclasses import dataclass

#: The global through which instrumented code reports: `PROBE(mutant number, value)` returns the value.
PROBE = "__mutation_probe__"
#: An expression, since a mutant cannot add an import statement.
ISLICE = "__import__('itertools').islice"


@dataclass(frozen=True)
class Mutant:
    file: str
    function: str
    line: int
    #: The offset of `original` in the file, in characters.
    start: int
    original: str
    #: Has as many lines as `original`, since functions are identified by their first line.
    replacement: str
    #: The truth value that a condition is forced to. A test in which it has that value anyway cannot notice.
    forced: bool | None = None

    @property
    def end(self) -> int:
        return self.start + len(self.original)

    def apply(self, source: str) -> str:
        return source[: self.start] + self.replacement + source[self.end :]

    def __str__(self) -> str:
        change = self.replacement if self.forced is None else self.forced
        if self.replacement.startswith("False and "):
            change = "removed"
        elif self.replacement.startswith(ISLICE):
            change = "first element only"
        return " ".join(f"{self.file}:{self.line} {self.function}: {self.original} => {change}".split())


def instrument(source: str, mutants: Mapping[int, Mutant]) -> str:
    """Returns `source` with a probe at each of the numbered mutants, and otherwise the same behaviour."""
    insertions = []
    for number, mutant in mutants.items():
        if mutant.original in ("break", "continue"):
            opening, closing = f"{PROBE}({number}, None); ", ""
        elif mutant.forced is None:  # Reports first, because the expression may raise.
            opening, closing = f"({PROBE}({number}, None) or (", "))"
        else:
            opening, closing = f"{PROBE}({number}, (", "))"
        insertions += [(mutant.start, -mutant.end, opening), (mutant.end, 0, closing)]
    for offset, _, text in sorted(insertions, reverse=True):
        source = source[:offset] + text + source[offset:]
    return source
