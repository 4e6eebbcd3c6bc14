"""Errors of expressions: before evaluation (`CelCompileError`) and during it (`CelError`)."""

from dataclasses import dataclass

_MAX_SNIPPET_LENGTH = 16_384
_MAX_ISSUES = 100


@dataclass(frozen=True, slots=True)
class CompileIssue:
    """A compile error at a position in a CEL expression.

    `line` counts from 1 and `column` from 0. Line -1 with column 0 means that the error has no position.
    """

    line: int
    column: int
    message: str

    def render(self, text: str) -> str:
        """Formats the error like cel-go: position, message, source line and a caret."""
        if not text:
            return f"ERROR: <input>:1:0: {self.message}"
        header = f"ERROR: <input>:{self.line}:{self.column + 1}: {self.message}"
        lines = text.split("\n")
        if not 1 <= self.line <= len(lines) or len(lines[self.line - 1]) > _MAX_SNIPPET_LENGTH:
            return header
        line = lines[self.line - 1].replace("\t", " ")
        dots = "".join("." if char < "\x80" else "\uff0e" for char in line[: self.column])
        arrow = "\uff3e" if line[self.column : self.column + 1] > "\x7f" else "^"
        return f"{header}\n | {line}\n | {dots}{arrow}"


class CelCompileError(Exception):
    """The expression is invalid. `str` is the text that upstream's compiler reports, one error after the other."""

    def __init__(self, text: str, issues: list[CompileIssue]) -> None:
        ordered = sorted(issues, key=lambda issue: (issue.line, issue.column))
        messages = [issue.render(text) for issue in ordered[:_MAX_ISSUES]]
        if len(ordered) > _MAX_ISSUES:
            messages.append(f"{len(ordered) - _MAX_ISSUES} more errors were truncated")
        super().__init__("\n".join(messages))


class CelError(Exception):
    """The evaluation failed. The text is cel-go's ("no such key: x")."""


class CostExceededError(CelError):
    """One evaluation exceeded its cost limit."""

    def __init__(self) -> None:
        super().__init__("operation cancelled: actual cost limit exceeded")


class OutOfBudgetError(CostExceededError):
    """Evaluations that share a budget have exceeded it together; the caller should evaluate nothing more."""

    def __init__(self) -> None:
        text = "validation failed due to running out of cost budget, no further validation rules will be run"
        CelError.__init__(self, text)


def no_such_overload(signature: str = "") -> CelError:
    return CelError(f"no such overload: {signature}" if signature else "no such overload")
