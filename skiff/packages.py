"""Adds the packages that a wheel bundles inside `skiff` (see `setup.py`) to the import path. A checkout has none.

Importing this module affects this process and its children. `skiff.testing` does not import it, since the user's
project may have its own `scheduler` or `kinds`.
"""

import os
import sys

DIRECTORY = os.path.join(os.path.dirname(__file__), "_packages")
if os.path.isdir(DIRECTORY) and DIRECTORY not in sys.path:
    sys.path.insert(0, DIRECTORY)
    os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, (DIRECTORY, os.environ.get("PYTHONPATH"))))
