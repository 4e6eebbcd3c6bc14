"""Keeps the kernels, disks and packages of test hosts outside the checkout, since they take minutes to build."""

import fcntl
import hashlib
import os
import subprocess
from collections.abc import Sequence
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
CACHE = Path(os.environ.get("SKIFF_TEST_CACHE", "/var/cache/skiff-tests")).absolute()


def build(name: str, *arguments: str, inputs: Sequence[str] = ()) -> Path:
    """Returns the result of tests/vm/`name`.sh, which runs again if it, its arguments or its input files change."""
    script = f"tests/vm/{name}.sh"
    digest = hashlib.sha256(" ".join(arguments).encode())
    for path in (script, *inputs):
        digest.update((ROOT / path).read_bytes())
    result = CACHE / f"{name}-{digest.hexdigest()[:12]}"
    CACHE.mkdir(parents=True, exist_ok=True)
    with result.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not result.exists():
            subprocess.run(["bash", ROOT / script, result, *arguments], check=True)
    return result
