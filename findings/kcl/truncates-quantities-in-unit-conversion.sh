#!/usr/bin/env bash
# KCL 0.13.2: `units.to_Gi(512 * 1024 * 1024)` is "0Gi", which as a memory limit in Kubernetes means "no limit".
#
# KCL is a language for Kubernetes' manifests. Its functions for units turn a number into a quantity, and drop what is left over: one and a
# half gibibytes become "1Gi", and all below one becomes nothing. In the documentation every number fits, so the result looks exact.
# With limits that are computed, twice the heap for example, some pods are killed and others may fill the node, and no step complains.
# Ask for a smaller unit, `units.to_Mi`, or write the plain number of bytes, which Kubernetes takes as well.
#
# Seen: three sizes in GiB and in MiB.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q kcl-lib==0.13.2 2>/dev/null
cat > main.k <<'KCL'
import units

limits = ["${units.to_Gi(mebibytes * 1024 * 1024)} for ${units.to_Mi(mebibytes * 1024 * 1024)}" for mebibytes in [512, 1536, 2048]]
KCL
seen=$(venv/bin/python -c '
from kcl_lib.api import API, ExecProgramArgs

print(API().exec_program(ExecProgramArgs(k_filename_list=["main.k"])).yaml_result)')
echo "$seen"
[[ $seen == "limits:
- '0Gi for 512Mi'
- '1Gi for 1536Mi'
- '2Gi for 2048Mi'" ]]
