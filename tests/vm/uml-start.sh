#!/usr/bin/env bash
# Starts $UML_KERNEL. At a reboot, it executes its argv[0] with its tap devices still open, and could not open them again.
for path in /proc/self/fd/*; do
  descriptor=${path##*/}
  if ((descriptor > 2 && descriptor != 255)); then exec {descriptor}>&-; fi # 255 is this script
done
exec -a "$0" "$UML_KERNEL" "$@"
