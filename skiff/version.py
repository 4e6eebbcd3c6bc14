"""The version that `skiff --version` prints: the number in pyproject.toml, with the commit."""

import subprocess
from importlib import metadata
from pathlib import Path

#: `git archive`, from which releases are built, writes the commit here (see .gitattributes); in a clone, git knows it.
COMMIT = "$Format:%H$"


def version() -> str:
    """Returns skiff's version and Git commit, such as `0.1.0 (50889c59c1a2)`.

    The commit is left out if it is unknown.
    """
    commit = COMMIT[:12]
    clone = Path(__file__).parents[1]
    if commit.startswith("$"):
        command = ("git", "-C", str(clone), "describe", "--always", "--dirty", "--exclude=*", "--abbrev=12")
        try:
            # When installed inside another project, do not report that project's commit.
            commit = subprocess.check_output(command, text=True).strip() if (clone / ".git").exists() else ""
        except (OSError, subprocess.CalledProcessError):  # no git, or the clone belongs to another user
            commit = ""
    number = metadata.version("skiff-cluster")
    return f"{number} ({commit})" if commit else number
