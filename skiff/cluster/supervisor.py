"""Runs the supervisor. Other versions of skiff recognize it by this module name, so the name must not change."""

import sys

from skiff import bundled_packages
from skiff.daemons.supervisor import main

if __name__ == "__main__":
    bundled_packages.export_to_children()
    sys.exit(main())
