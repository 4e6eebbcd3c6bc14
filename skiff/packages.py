"""Adds the packages that a wheel bundles inside `skiff` (see `setup.py`) to the import path. A checkout has none.

Importing this module affects this process and its children. `skiff.testing` does not import it, since the user's
project may have its own `scheduler` or `kinds`.
"""

import os
import sys

FOLDER = os.path.join(os.path.dirname(__file__), "_packages")
if os.path.isdir(FOLDER) and FOLDER not in sys.path:
    sys.path.insert(0, FOLDER)
    os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, (FOLDER, os.environ.get("PYTHONPATH"))))
