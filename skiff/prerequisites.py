"""What a command lacks on this host. A command reports all of it at once, so that the user needs only one more try."""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from skiff.errors import CommandError


class Problem(NamedTuple):
    """Something that the host lacks, and the shell command that provides it."""

    description: str
    command: str


class PrerequisiteError(CommandError):
    """Something is missing. After the first line, the message is a shell script that provides it."""

    def __init__(self, problems: Sequence[Problem], summary: str = "something is missing. To go on, run") -> None:
        steps = "".join(f"\n\n  # {description}\n  {command}" for description, command in problems)
        super().__init__(f"{summary}:{steps}")
        self.problems = problems


def require(problems: Iterable[Problem]) -> None:
    """Raises one PrerequisiteError with all problems, if there are any."""
    if found := list(problems):
        raise PrerequisiteError(found)
