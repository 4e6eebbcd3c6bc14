"""The rules, table columns and OpenAPI schemas of all kinds can be built from the data of each older release."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from apimachinery import RELEASES, features
from apimachinery.decode import decode_value
from apiserver.openapi import schemas
from kinds import table, validation, write_strategy
from kinds.runtime_config import served_resources


@pytest.mark.slow
@pytest.mark.parametrize("release", RELEASES[:-1])
def test_all_kinds_compile(release: str) -> None:
    subprocess.run([sys.executable, "-P", __file__, release], check=True)  # a process has only one release


def test_gates_in_the_code_exist() -> None:
    """A misspelt gate would count as disabled in every older release."""
    root = Path(__file__).parents[3]
    files = [file for name in ("apimachinery", "apiserver", "kinds") for file in (root / name).rglob("*.py")]
    text = "".join(file.read_text() for file in (*files, *root.glob("kinds/parts/*.txt")))
    used = set(re.findall(r'(?:is_disabled\("|feature_gate = "|\n  when\(!?)(\w+)', text))
    assert "ImageVolume" in used
    assert used - features.known_gates().keys() == set()


def compile_all_kinds(release: str) -> None:
    features.configure(release, {})
    for served in served_resources({"api/all": True}):
        info = served.stable or served
        if info.is_stored:
            obj = decode_value(info, {"metadata": {"uid": "u"}}).obj
            write_strategy.apply_defaults(info, obj)
            write_strategy.prepare_create(info, obj)
            assert validation.validate_create(info, obj), f"{info.kind} needs a name"
            assert table.columns(served)
    assert schemas.load(schemas.V3)


if __name__ == "__main__":
    compile_all_kinds(sys.argv[1])
