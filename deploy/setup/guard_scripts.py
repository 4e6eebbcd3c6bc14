"""Makes the console scripts named as arguments explain a broken virtual environment instead of printing a traceback."""

import re
import sys
from pathlib import Path

GUARDED_IMPORT = r"""try:
    \g<0>
except ModuleNotFoundError as error:
    sys.exit(
        f"skiff cannot start: {error}. The system's Python was upgraded, or the clone was moved. "
        "Cluster data is not affected. Run `sudo make up` in the clone (without a cluster: `make setup`)."
    )"""

for script in map(Path, sys.argv[1:]):
    script.write_text(re.sub(r"^from skiff\S* import main$", GUARDED_IMPORT, script.read_text(), flags=re.MULTILINE))
