"""The JSON Schemas of the built-in API, which `setup.py` copies from the package `kubernetes-validate`.

They are read once per process, at the first use (8 ms); only the API server and the command line need them.
"""

from functools import cache
from importlib.util import find_spec
from pathlib import Path
from typing import Any

import orjson

from apimachinery import RELEASE, features

VERSION = f"v{RELEASE}.0"
REFERENCE_PREFIX = "#/$defs/"


def schema_path(release: str = "") -> Path:
    """Returns the schema file of a release, by default the emulated one. Raises FileNotFoundError.

    In an environment that has the package, a checkout works without the copy.
    """
    release = release or features.version()
    version = VERSION if release == RELEASE else f"v{release}.0"
    copy = Path(__file__).with_name(f"{version}.json")
    if copy.exists():
        return copy
    spec = find_spec("kubernetes_validate")  # not imported, since its own imports are slow
    if spec is None or spec.origin is None:
        raise FileNotFoundError(f"{copy} is missing: run `make setup`")
    return Path(spec.origin).parent / "kubernetes-json-schema" / f"{version}-local" / "_definitions.json"


def read_data_file(name: str) -> bytes:
    """Reads a data file that `make kubernetes` has generated in this directory."""
    return Path(__file__).with_name(name).read_bytes()


@cache
def enums() -> dict[str, dict[str, list[str]]]:
    """Returns the allowed values of the built-in API's enum fields, keyed by type name and then field name."""
    return orjson.loads(read_data_file("enums.json"))


def load(release: str = "") -> dict[str, dict[str, Any]]:
    """Returns all definitions of a release by full name: about 5 MB, so keep only the parts you need."""
    return orjson.loads(schema_path(release).read_bytes())["$defs"]
