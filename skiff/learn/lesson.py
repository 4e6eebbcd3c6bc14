"""Loads a lesson: a directory with a text, a check and optional setup files. `docs/learn.md` explains how
to write one.
"""

import re
import runpy
import shutil
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from skiff.testing.cluster import Cluster, ClusterError, Obj

LESSONS_DIRECTORY = Path(__file__).with_name("lessons")


def course() -> Mapping[str, Any]:
    """Loads course.yaml: `chapters` lists the lessons in order, and `curricula` maps exam topics to what
    covers them.
    """
    return yaml.safe_load((LESSONS_DIRECTORY / "course.yaml").read_text())


class InvalidLessonError(ValueError):
    """A lesson is invalid. The message is for its author."""


@dataclass(frozen=True)
class Lesson:
    directory: Path
    title: str
    task: str
    #: By heading: Look, Hints, Solution, and if there are any Needs and Tidy up.
    parts: Mapping[str, str]

    @classmethod
    def read(cls, directory: Path) -> "Lesson":
        """Loads a lesson from its directory. Raises `InvalidLessonError`."""
        if not (directory / "lesson.md").exists():
            raise InvalidLessonError(f"{directory} is not a lesson: it has no lesson.md")
        head, *parts = (directory / "lesson.md").read_text().split("\n## ")
        title, _, task = head.removeprefix("# ").partition("\n")
        sections = {name: text.strip() for name, _, text in (part.partition("\n") for part in parts)}
        if missing := {"Look", "Hints", "Solution"} - sections.keys():
            raise InvalidLessonError(f"{directory / 'lesson.md'} has no section ## {min(missing)}")
        return cls(directory, title, task.strip(), sections)

    @property
    def is_builtin(self) -> bool:
        return self.directory.parent == LESSONS_DIRECTORY

    def commands(self, part: str) -> str:
        """Returns the shell commands in a section's code blocks."""
        return "\n".join(re.findall(r"^```\w*\n(.*?)^```$", self.parts.get(part, ""), re.MULTILINE | re.DOTALL))

    def missing_prerequisite(self, cluster: Cluster) -> str:
        """Returns a prerequisite that the cluster or host is missing, or "" if the lesson can start."""
        for need in self.parts.get("Needs", "").split():
            if need != "containers" and shutil.which(need) is None:
                return f"the program {need}"
            if need == "containers" and "simcluster:" in str(cluster.list("nodes")):
                return "real containers, which a cluster of `skiff up` has"
        return ""

    def run_check(self, cluster: Cluster) -> tuple[list[str], list[str]]:
        """Runs the lesson's check and returns its met and unmet goals. Goals that depend on an unmet goal may be in
        neither list.
        """
        met: list[str] = []
        missing: list[str] = []

        def goal(is_met: object, text: str, detail: str = "") -> None:
            (met if is_met else missing).append(text if is_met else f"{text} {detail}".strip())

        def require(resource: str) -> Obj | None:
            kind, _, name = resource.partition("/")
            goal(found := cluster.get(resource), f"There is a {kind.partition('.')[0]} named `{name}`.")
            return found

        try:
            runpy.run_path(str(self.directory / "check.py"), {"cluster": cluster, "goal": goal, "require": require})
        except (ClusterError, LookupError, TypeError, AttributeError, ValueError) as error:
            if not missing:
                missing.append(f"All objects and fields that the check reads exist ({type(error).__name__}: {error}).")
        return met, missing
