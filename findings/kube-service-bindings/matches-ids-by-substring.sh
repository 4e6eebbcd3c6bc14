#!/usr/bin/env bash
# kube-service-bindings 2.1.0: `getBinding("POSTGRESQL", "pg", { id: "orders" })` may take the database "archived-orders".
#
# The id "can be specified to identify which one should be used", says its README, and the specification of service bindings names a
# folder after each. But the package takes the first folder whose name contains the id. All goes well until a second database is
# bound to the application, one that comes earlier in the alphabet; then new orders are written into the archive. What helps are names
# of which none contains another.
#
# Seen: the host for this id before and after the archive has been bound. Needs npm.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
npm install --silent --no-audit --no-fund kube-service-bindings@2.1.0 >/dev/null
bind() { mkdir -p "bindings/$1" && echo -n postgresql >"bindings/$1/type" && echo -n "$1.example.com" >"bindings/$1/host"; }
host() { SERVICE_BINDING_ROOT=bindings node -p 'require("kube-service-bindings").getBinding("POSTGRESQL", "pg", { id: "orders" }).host'; }
bind orders
seen=$(host)
bind archived-orders
seen="$seen, then $(host)"
echo "$seen"
[[ $seen == "orders.example.com, then archived-orders.example.com" ]]
