"""Where a wheel keeps the packages beside `skiff` (see `setup.py`); in a checkout there is no such folder.

Importing this module makes them importable, here and in processes that this one starts. `skiff.testing` does not: in
somebody else's tests `scheduler` or `kinds` may be names of their own.
"""

import os
import sys

FOLDER = os.path.join(os.path.dirname(__file__), "_packages")
if os.path.isdir(FOLDER) and FOLDER not in sys.path:
    sys.path.insert(0, FOLDER)
    os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, (FOLDER, os.environ.get("PYTHONPATH"))))
