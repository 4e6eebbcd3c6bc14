#!/usr/bin/env bash
# pycomposefile 0.0.34 reads "postgres://$HOST:$HOST_PORT/shop" as "postgres://db:db_PORT/shop".
#
# It puts the value of HOST everywhere where "$HOST" stands, also at the beginning of $HOST_PORT. And it looks for variables in
# values that it has put in: the password "s3cr$t7x" becomes "s3cr", since there is no variable t7x. Docker Compose does neither. `az
# containerapp compose create` reads Compose files with this package, so the same file works on the own machine, and the service
# in the cloud has another address or password. ${HOST}:${HOST_PORT} with braces is right; for the password nothing helps.
#
# Seen: the environment of a service.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q pycomposefile==0.0.34 2>/dev/null
cat > compose.py <<'PY'
import yaml
from pycomposefile import ComposeFile

file = ComposeFile(yaml.safe_load("""
services:
  web:
    image: shop
    environment:
      DATABASE: postgres://$HOST:$HOST_PORT/shop
      PASSWORD: ${PASSWORD}
"""))
for name, value in file.services["web"].environment.items():
    print(f"{name}={value}")
PY
seen=$(HOST=db HOST_PORT=5432 PASSWORD='s3cr$t7x' venv/bin/python compose.py)
echo "$seen"
[[ $seen == "DATABASE=postgres://db:db_PORT/shop"$'\n'"PASSWORD=s3cr" ]]
