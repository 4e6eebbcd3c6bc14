"""Confines mutants, which may delete any file and signal any process, with bubblewrap."""

import sys
from pathlib import Path

#: Where the only writable directory of the host appears.
OUTPUT = Path("/mutation-output")
# Not all of /: a read-only mount would not stop connections to the host's Unix sockets.
SYSTEM = ("/usr", "/bin", "/sbin", "/lib", "/lib64", "/etc", "/sys", sys.base_prefix)


def sandbox_command(tree: Path, output: Path) -> list[str]:
    """Returns the command prefix for new namespaces of every kind, without capabilities.

    `tree` appears read-only in place of the working directory, to which the editable installation points.
    """
    root = str(Path.cwd())
    if Path(sys.prefix).is_relative_to(root):
        (tree / Path(sys.prefix).relative_to(root)).mkdir(parents=True, exist_ok=True)
    return [
        *("bwrap", "--unshare-all", "--cap-drop", "ALL", "--die-with-parent", "--new-session"),
        *("--proc", "/proc", "--remount-ro", "/proc", "--dev", "/dev", "--tmpfs", "/tmp"),
        *(word for path in SYSTEM for word in ("--ro-bind-try", path, path)),
        *("--ro-bind", str(tree), root, "--ro-bind", sys.prefix, sys.prefix, "--chdir", root),
        *("--bind", str(output), str(OUTPUT)),
        *("--setenv", "HOME", "/tmp", "--setenv", "TMPDIR", "/tmp"),
        *("--setenv", "HYPOTHESIS_STORAGE_DIRECTORY", "/tmp/hypothesis"),
        *("--setenv", "PYTHONPYCACHEPREFIX", str(OUTPUT / "pycache"), "--unsetenv", "PYTHONDONTWRITEBYTECODE"),
    ]
