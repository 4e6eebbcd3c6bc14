import os
import tempfile
from pathlib import Path

from skiff.repository import archive

file = Path("/tmp/learn-backup.tar")
goal(os.access(file, os.R_OK), f"You can read `{file}`.")
goal(not file.stat().st_mode & 0o077, "Other users cannot.")
with tempfile.TemporaryDirectory() as directory:
    problem = ""
    try:
        archive.unpack(file, Path(directory))
    except archive.BackupArchiveError as error:
        problem = f"Now {error}."
    goal(not problem, "It is a complete backup.", problem)
    goal(is_current_snapshot(Path(directory, archive.STORE)), "It has the cluster's current objects.")
