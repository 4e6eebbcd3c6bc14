#!/usr/bin/env bash
# docker-compose 1.5.0 (npm): a service that gets port 8081 beside 8080 has no port any more.
#
# "docker compose ps" joins neighbours that have the same number inside and outside: it writes 8080-8081 for the two. ps() of the
# package reads this as one number and gives NaN, in JSON null. One port alone is read well, and so are 8080 and 9090. A
# test that waits for its service then connects to a port that is not there. port() of the package asks for a single one, and
# is right.
#
# Seen: the ports that ps() finds. A script stands for Docker here, and writes what "docker compose ps" does. Needs npm.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
npm install --silent --no-audit --no-fund --ignore-scripts docker-compose@1.5.0 >/dev/null
cat > docker <<'BASH'
#!/bin/sh
echo "{\"Name\":\"shop-web-1\",\"Command\":\"\\\"web\\\"\",\"State\":\"running\",\"Ports\":\"$PORTS\"}"
BASH
chmod +x docker
cat > ports.js <<'JS'
const { ps } = require("docker-compose")

ps({ commandOptions: [["--format", "json"]] }).then(({ data }) => {
    console.log(`${process.env.PORTS}: ${data.services[0].ports.map(port => port.mapped.port)}`)
})
JS
seen=$(for ports in "0.0.0.0:8080->8080/tcp" "0.0.0.0:8080-8081->8080-8081/tcp"; do
    PATH=$folder:$PATH PORTS=$ports node ports.js
done)
echo "$seen"
[[ $seen == *"8080/tcp: 8080"$'\n'*"8081/tcp: NaN" ]]
