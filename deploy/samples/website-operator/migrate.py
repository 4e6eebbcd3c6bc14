"""The migration Job: runs the SQL files in the directory given as argument against the SQLite file DATABASE."""

import os
import sqlite3
import sys
from pathlib import Path

with sqlite3.connect(os.environ["DATABASE"]) as database:
    for script in sorted(Path(sys.argv[1]).glob("*.sql")):
        database.executescript(script.read_text())
        print("applied", script.name)
