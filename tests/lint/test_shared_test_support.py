"""Tests and tools create hosts in one way, and poll in one way."""

import ast
import re
from collections.abc import Callable

import pytest

from tests.lint.test_conventions import ROOT, tracked

CREATES_NAMESPACES = {
    "tests/support/hosts/": "the harness",
    "tests/addons/test_standard_paths.py": "another runtime's pod, inside a host",
    "tests/chaos/lifecycle/__main__.py": "encloses all hosts, so that the kernel cleans up",
    "tests/docker_reference/engine.py": "confines the mounts of debootstrap",
    "tests/e2e/test_backup_consistency.py": "confines a restored database",
    "tests/e2e/test_disaster_recovery.py": "gives the S3 server its own /tmp",
    "tests/integration/test_power_loss.py": "hides one mount",
    "tests/networks/firewall_programs.py": "confines a daemon on a host",
    "tests/unit/kubelet/test_bridge_repair.py": "a shell script with pods",
    "tools/bench/replicas.py": "shows one command another boot ID",
}
POLLS = {
    "tests/support/waiting.py": "the helpers",
    "tests/unit/kubelet/": "advances a virtual clock",
}


def creates_namespaces(source: str) -> bool:
    return bool(re.search(r'netns\W+add\b|"unshare",\s+"-|os\.unshare\(', source))


def has_polling_helper(source: str) -> bool:
    """Finds a function that sleeps in a loop, which a call of one of its parameters ends."""
    for function in ast.walk(ast.parse(source)) if "sleep(" in source and "Callable" in source else ():
        if not isinstance(function, ast.FunctionDef | ast.AsyncFunctionDef) or not function.args.args:
            continue
        parameters = "|".join(argument.arg for argument in function.args.args)
        condition = rf"(while not|if) (\(\w+ := |\(?await )?({parameters})\("
        loops = (ast.unparse(node) for node in ast.walk(function) if isinstance(node, ast.While | ast.For))
        if any("sleep(" in loop and re.search(condition, loop) for loop in loops):
            return True
    return "def eventually(" in source


@pytest.mark.parametrize(
    ("is_copy", "example", "exceptions"),
    [
        (creates_namespaces, 'run(["ip", "netns", "add", name])', CREATES_NAMESPACES),
        (has_polling_helper, "def wait(done: Callable):\n while not done(): time.sleep(1)", POLLS),
    ],
    ids=["hosts", "waiting"],
)
def test_the_shared_helper_is_used(is_copy: Callable[[str], bool], example: str, exceptions: dict[str, str]) -> None:
    assert is_copy(example)
    copies = [
        name
        for path in (*tracked("tests/*.py"), *tracked("tools/*.py"))
        if not (name := str(path.relative_to(ROOT))).startswith(("tests/lint/", *exceptions))
        and is_copy(path.read_text())
    ]
    assert not copies, f"use {next(iter(exceptions))}; see CONTRIBUTING.md"
