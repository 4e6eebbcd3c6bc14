"""Reads manifests, and evaluates the conditions of objects."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

Obj = dict[str, Any]


def read_manifest(manifest: str | Path | Obj) -> list[tuple[str, str | Obj]]:
    """Returns (file name, content) pairs. A string is a path unless it contains a line break or begins with `{`."""
    if isinstance(manifest, dict):
        return [("", manifest)]
    if isinstance(manifest, str) and ("\n" in manifest or manifest.lstrip().startswith("{")):
        return [("", manifest)]
    path = Path(manifest)
    files = sorted(file for file in path.rglob("*") if file.suffix in (".yaml", ".yml", ".json"))
    return [(str(file), file.read_text()) for file in (files if path.is_dir() else [path])]


def satisfies(obj: Obj | None, condition: str | Callable[[Obj], Any]) -> bool:
    if condition == "deleted":
        return obj is None
    return obj is not None and (is_met(obj, condition) if isinstance(condition, str) else bool(condition(obj)))


def is_met(obj: Obj, name: str, value: str = "true") -> bool:
    """Evaluates a condition like `kubectl wait --for=condition=NAME=VALUE`, ignoring a status of an older
    generation.
    """
    status = obj.get("status") or {}
    for condition in status.get("conditions") or ():
        if str(condition.get("type", "")).lower() == name.lower():
            seen = condition.get("observedGeneration") or status.get("observedGeneration")
            is_old = seen is not None and seen < obj["metadata"].get("generation", 0)
            return not is_old and str(condition.get("status", "")).lower() == value.lower()
    return False
