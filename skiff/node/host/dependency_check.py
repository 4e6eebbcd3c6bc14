"""`python -m skiff.node.host.dependency_check STATE_DIR`: fails if this version lacks a program to run that node.

deploy/package/setup runs it before the version is installed, so it changes nothing.
"""

import sys
from pathlib import Path

from skiff.errors import CommandError
from skiff.node.config import settings
from skiff.node.host import preflight


def main() -> None:
    try:
        preflight.require_tools(settings.require(settings.Layout.of(Path(sys.argv[1]))).pods)
    except CommandError as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main()
