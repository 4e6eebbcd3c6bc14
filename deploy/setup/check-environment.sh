#!/usr/bin/env bash
# Exits with 0 if the interpreter of .venv runs and finds the skiff of this clone. Prints nothing.
cd "$(dirname "$0")/../.." || exit
.venv/bin/python -I -c '
import importlib.util, os, sys
spec = importlib.util.find_spec("skiff")
sys.exit(not (spec and os.path.samefile(spec.origin, "skiff/__init__.py")))
' 2>/dev/null
