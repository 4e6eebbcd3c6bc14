#!/usr/bin/env bash
# humanfriendly 10.0 reads "8Gi" as 8,000,000,000 bytes; it knows 8GiB, and makes no error of 8Gi.
#
# Kubernetes writes memory and disks as 8Gi. parse_size compares the whole unit with "GiB" and "gibibyte", and then only the
# first letter with "G": the i is ignored. Whoever checks a volume or a limit with it is 7 % below the real size, and 9 %
# for Ti. Since 8G, 8GB and 8GiB are right, nobody suspects the parser. `binary=True` mends Gi, and makes 8G wrong.
#
# Seen: 8Gi is 8000000000, 8GiB is 8589934592.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q humanfriendly==10.0 2>/dev/null
seen=$(venv/bin/python -c 'from humanfriendly import parse_size as size; print(size("8Gi"), size("8GiB"))')
echo "8Gi and 8GiB: $seen"
[[ $seen == "8000000000 8589934592" ]]
