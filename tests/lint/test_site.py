"""The documentation: each page has a place in the site's menu (`make docs`), each decision has a number of its own, and
beginners can type the commands.
"""

from __future__ import annotations

import re
from collections import Counter

from skiff.learn.lesson import LESSONS_DIRECTORY, Lesson, course
from tests.lint.test_conventions import ROOT


def test_every_page_is_in_the_menu() -> None:
    docs = ROOT / "docs"
    named = set(re.findall(r"^([\w/-]+)$", (docs / "index.md").read_text(), re.MULTILINE))
    pages = {path.stem for path in docs.glob("*.md")} - {"index"}
    assert not pages - named, f"name them in a list of docs/index.md: {sorted(pages - named)}"
    assert not {name for name in named if not (docs / f"{name}.md").is_file()}


def test_links_to_pages_stay_in_the_site() -> None:
    """`make docs` ends with an error at a link to a page outside `docs`; other files may be anywhere."""
    pages = (ROOT / "docs").rglob("*.md")
    assert not [
        (page.name, link)
        for page in pages
        for link in re.findall(r"\]\(((?:\.\./)+[^):]*\.md)", page.read_text())
        if not (page.parent / link).resolve().is_relative_to(ROOT / "docs")
    ]


def test_each_decision_has_a_number_of_its_own() -> None:
    pages = sorted((ROOT / "docs" / "decisions").glob("0*.md"))
    taken = Counter(page.name[:4] for page in pages)
    assert not [number for number, pages_with_it in taken.items() if pages_with_it > 1]
    assert not [page.name for page in pages if not page.read_text().startswith(f"# {int(page.name[:4])}. ")]


def test_pages_name_no_unpublished_artifact() -> None:
    """`make release` fills in the published names."""
    pages = [ROOT / "README.md", *(ROOT / "docs").glob("*.md")]
    assert not [page.name for page in pages if re.search(r"OWNER/|install.* skiff-cluster", page.read_text())]


def test_each_lesson_has_wrong_solutions_and_another_right_one() -> None:
    for file in LESSONS_DIRECTORY.glob("*/lesson.md"):
        lesson = Lesson.read(file.parent)
        variants, solution = lesson.variants(), lesson.commands("Solution")
        wrong = [variant for variant, is_right in variants if not is_right]
        assert 2 <= len(wrong) < len(variants), f"{file.parent}/solutions.yaml needs two wrong ones and a right one"
        assert all(variant.unmet for variant in wrong), f"{file.parent}: name the goal that each wrong one misses"
        scripts = {solution.strip(), *(variant.commands(solution).strip() for variant, _ in variants)}
        assert len(scripts) == len(variants) + 1, f"{file.parent}: two solutions are the same"


def test_the_tables_of_lessons_are_true() -> None:
    """They are made from `skiff/learn/lessons/course.yaml`, and each name leads to a lesson or a page."""
    rows = ["| lesson | |", "|---|---|"]
    names = []
    for chapter, found in course()["chapters"].items():
        rows.append(f"| **{chapter}** | |")
        rows += [f"| `{name}` | {Lesson.read(LESSONS_DIRECTORY / name).title} |" for name in found]
        names += found
    assert len(names) == 63
    assert {directory.parent.name for directory in LESSONS_DIRECTORY.glob("*/lesson.md")} == set(names)
    tables = ["\n".join(rows)]
    for exam, topics in course()["curricula"].items():
        rows = [f"| {exam} | |", "|---|---|"]
        for topic, shown in topics.items():
            assert not [name for name in shown if name not in names and not (ROOT / "docs" / name).is_file()]
            links = [f"[{name[:-3]}]({name})" if name.endswith(".md") else f"`{name}`" for name in shown]
            rows.append(f"| {topic} | {', '.join(links)} |")
        tables.append("\n".join(rows))
    page = (ROOT / "docs" / "learn.md").read_text()
    for table in tables:
        assert table in page, f"put this into docs/learn.md:\n\n{table}"
