"""The default AppArmor profile for containers, on hosts whose kernel supports AppArmor."""

import logging
import os
import shutil
from pathlib import Path

from component_base import subprocesses
from component_base.processes import read_text_or_empty

logger = logging.getLogger(__name__)

PROFILE_NAME = "skiff-default"
TIMEOUT = 30.0

#: Containers may do everything that their capabilities allow, except mounting and changing kernel settings. Signals and
#: traces only work between containers. Processes outside (unconfined or of the runtime) may still stop or enter one.
PROFILE = Path(__file__).with_name("apparmor.txt")


def is_enabled(sys: str = "/sys") -> bool:
    return read_text_or_empty(Path(sys, "module/apparmor/parameters/enabled")).startswith("Y")


def find_parser() -> str | None:
    return shutil.which("apparmor_parser", path=f"{os.environ.get('PATH', '')}:/sbin:/usr/sbin")


def load_default() -> str:
    """Loads the default AppArmor profile and returns its name. On failure, logs the reason and returns ""."""
    parser = find_parser()
    if parser is None:
        logger.warning("containers run without an AppArmor profile: apparmor_parser is not installed")
        return ""
    command = [parser, "--replace", "--skip-cache"]
    profile = PROFILE.read_bytes()
    result = subprocesses.run(command, input=profile, capture_output=True, check=False, timeout=TIMEOUT)
    if result.returncode:
        reason = result.stderr.decode(errors="replace").strip()
        logger.warning("containers run without an AppArmor profile, which cannot be loaded: %s", reason)
        return ""
    return PROFILE_NAME
