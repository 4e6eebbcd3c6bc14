"""The Kubernetes versions that a test cluster can have."""

import json
import re
from pathlib import Path

_SKIFF = Path(__file__).parent.parent
#: Read as a file, since this package must not import the components. A wheel has them in `skiff/_packages`.
_DATA = "apimachinery/schema/releases.json"


def supported_versions() -> list[str]:
    """Returns the supported minor releases, oldest first. The last one is the default."""
    packages = _SKIFF / "_packages" if (_SKIFF / "_packages").is_dir() else _SKIFF.parent
    older = list(json.loads((packages / _DATA).read_text()))
    return [*older, f"1.{int(older[-1].removeprefix('1.')) + 1}"]


def resolve_version(text: str) -> str:
    """Returns the minor release for `1.34` or `v1.34.3`, and the default for "". Raises ValueError."""
    supported = supported_versions()
    match = re.fullmatch(r"v?(1\.\d+)(?:\.(?:\d+|x))?", text.strip() or supported[-1])
    if match is None or match[1] not in supported:
        raise ValueError(f"unsupported Kubernetes version {text!r}; choose one of {', '.join(supported)}")
    return match[1]
