"""Extends the suites' `covers` lists by the import graph, so that a list only has to name a feature's own code."""

import re
from pathlib import Path

#: Nearly every command uses these, so that says nothing about its feature.
_SHARED_BY_COMMANDS = (
    "skiff.node.",
    "skiff.lifecycle.",
    "skiff.health.",
    "skiff.support_bundle.",
    "skiff.commands.",
    "skiff.ctl.",
)


def related_files(root: Path) -> dict[str, set[str]]:
    """Returns for each module's file the other files whose suites also test it.

    Those are its direct importers, the programs that it starts, and for a command the features that it uses.
    Indirect importers would select nearly every suite for every change.
    """
    import grimp  # `make suites` runs without the development packages

    packages = {path.parent.name for path in root.glob("*/__init__.py")} - {"tests", "tools"}
    if not packages:
        return {}
    graph = grimp.build_graph(*sorted(packages), cache_dir=None)
    related: dict[str, set[str]] = {}
    for module in graph.modules:
        file = _file_of(root, module)
        others = set(graph.find_modules_that_directly_import(module))
        others.update(re.findall(r'python_command\(\s*"([\w.]+)"', (root / file).read_text()))
        if module.startswith("skiff.commands."):
            imported = graph.find_modules_directly_imported_by(module)
            others.update(
                name for name in imported if name.startswith("skiff.") and not name.startswith(_SHARED_BY_COMMANDS)
            )
        related[file] = {_file_of(root, other) for other in others}
    return related


def _file_of(root: Path, module: str) -> str:
    path = module.replace(".", "/")
    return f"{path}/__init__.py" if (root / path / "__init__.py").exists() else f"{path}.py"
