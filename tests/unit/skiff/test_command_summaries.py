"""`skiff --help` and the completion of a command's name import no command."""

import os
import subprocess
import sys

import pytest

from skiff.__main__ import SUMMARIES

SCRIPT = """
import atexit, sys
atexit.register(lambda: print("modules:", *sys.modules))
from skiff.__main__ import main
main()
"""
COMPLETE = {"_SKIFF_COMPLETE": "zsh_complete", "COMP_WORDS": "skiff ", "COMP_CWORD": "1"}


@pytest.mark.parametrize("variables", [{}, COMPLETE])
def test_all_commands_are_listed_without_importing_them(variables: dict[str, str]) -> None:
    command = sys.executable, "-c", SCRIPT, "--help"
    listing, _, modules = subprocess.check_output(command, text=True, env=os.environ | variables).partition("modules:")
    for name, summary in SUMMARIES.items():
        assert f"{name} {summary}" in " ".join(listing.split())
        assert f"skiff.commands.{name}" not in modules.split()
