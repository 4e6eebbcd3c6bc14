"""Compiled modules are used only while they match their sources."""

from __future__ import annotations

import json
import sys
from importlib.machinery import EXTENSION_SUFFIXES
from pathlib import Path

import pytest

from component_base import compiled


@pytest.fixture
def made(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A checkout with one compiled module; returns the path of the module's file."""
    source = tmp_path / "pure.py"
    source.write_text("answer = 42\n")
    monkeypatch.setattr(compiled, "ROOT", str(tmp_path))
    monkeypatch.setattr(compiled, "DIRECTORY", str(tmp_path))
    monkeypatch.setattr(compiled, "MANIFEST", str(tmp_path / "manifest.json"))
    monkeypatch.setattr(sys, "meta_path", list(sys.meta_path))
    monkeypatch.delenv("SKIFF_COMPILED", raising=False)
    known = {
        "suffix": EXTENSION_SUFFIXES[0],
        "sources": {"pure.py": compiled.source_checksum("pure.py")},
        "modules": {"skiff_test_pure": "pure.so"},
    }
    (tmp_path / "manifest.json").write_text(json.dumps(known))
    return source


def test_unchanged_sources_run_compiled(made: Path) -> None:
    assert compiled.install_finder() == "1 in use"
    spec = sys.meta_path[0].find_spec("skiff_test_pure", None)
    assert spec is not None
    assert spec.origin == str(made.parent / "pure.so")
    assert sys.meta_path[0].find_spec("another", None) is None


def test_edited_source_overrides_compiled_module(made: Path) -> None:
    before = list(sys.meta_path)
    made.write_text("answer = 43\n")
    assert compiled.install_finder() == "not used: pure.py has changed; `make compiled` makes them anew"
    made.unlink()
    assert compiled.install_finder().startswith("not used: pure.py has changed")
    assert sys.meta_path == before


def test_another_python_does_not_load_them(made: Path) -> None:
    manifest = made.parent / "manifest.json"
    manifest.write_text(manifest.read_text().replace(EXTENSION_SUFFIXES[0], ".cpython-27.so"))
    assert "another Python" in compiled.install_finder()


def test_compiled_modules_can_be_disabled(made: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SKIFF_COMPILED", "no")
    assert compiled.install_finder() == "not used: SKIFF_COMPILED=no"


def test_no_compiled_modules_built(made: Path) -> None:
    (made.parent / "manifest.json").unlink()
    assert compiled.install_finder() == "there are none; `make compiled` makes them"
