"""The licences of what a release delivers."""

from __future__ import annotations

import runpy
import sys
from pathlib import Path
from unittest.mock import MagicMock

import pytest

ARTIFACTS = Path(__file__).parents[3] / "tools/release/artifacts.py"


def test_texts_that_name_no_licence_for_machines_are_delivered_too(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("cyclonedx", "cyclonedx.schema", "cyclonedx.validation", "cyclonedx.validation.json"):
        monkeypatch.setitem(sys.modules, name, MagicMock())  # only `make release` installs it
    (tmp_path / "var/lib/dpkg").mkdir(parents=True)
    (tmp_path / "var/lib/dpkg/status").write_text(
        "\n\n".join(f"Package: {name}\nVersion: 1\nArchitecture: all" for name in ("old", "new", "bare"))
    )
    for name, text in (("old", "You may copy it.\n"), ("new", "License: MIT\n")):
        (tmp_path / "usr/share/doc" / name).mkdir(parents=True)
        (tmp_path / "usr/share/doc" / name / "copyright").write_text(text)
    parts = runpy.run_path(str(ARTIFACTS))["debian_parts"](tmp_path)
    assert [(part.licence, len(part.texts)) for part in parts] == [("", 1), ("MIT", 1), ("", 0)]
