"""Finds the containers in a CSI driver's manifests, and collects the files for images of its programs."""

import re
import shutil
import subprocess
from pathlib import Path
from typing import Any


def containers(workload: dict[str, Any]) -> list[dict[str, Any]]:
    """None, if the object is no workload."""
    container_specs: list[dict[str, Any]] = (
        workload.get("spec", {}).get("template", {}).get("spec", {}).get("containers", [])
    )
    return container_specs


def copy_with_libraries(program: str, directory: Path) -> None:
    listing = subprocess.run(["ldd", program], check=True, capture_output=True, text=True).stdout
    for path in (program, *re.findall(r"(/\S+) \(0x", listing)):
        (directory / path[1:]).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(path, directory / path[1:])
