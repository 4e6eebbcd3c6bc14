"""Earlier versions of skiff, from this clone's history."""

import re
import subprocess
from pathlib import Path

from skiff.node.config import oldest_version

ROOT = Path(__file__).parents[2]


def unsupported_commit() -> str:
    """Returns the oldest commit that upgrades to `oldest_version.COMMIT`. It does not upgrade to this version."""
    source = f"{oldest_version.COMMIT}:skiff/node/config/oldest_version.py"
    [commit] = re.findall(
        r'(?m)^COMMIT = "(\w+)"', subprocess.check_output(["git", "show", source], cwd=ROOT, text=True)
    )
    return str(commit)


def installed_skiff(commit: str) -> Path:
    """Sets a commit up if necessary, and returns its `skiff` command."""
    directory = subprocess.check_output(["bash", ROOT / "tests/installation/earlier-version.sh", commit], text=True)
    return Path(directory.strip(), ".venv/bin/skiff")
