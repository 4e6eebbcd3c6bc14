#!/usr/bin/env bash
# @kubernetes/client-node 2.0.2: `log(…, { follow: true, tailLines: 0 })`, "only new lines", sends the whole log of the container first.
#
# Kubernetes takes tailLines=0, as does `kubectl logs -f --tail=0`. This client drops options that are 0 and doesn't ask for it, and the
# server's default is everything since the start. A program that counts errors or sends alerts for each line does so again for
# all old lines whenever it connects anew, which follows from each restart, update or broken connection. tailLines: 1 works: one
# old line comes, which can be skipped; or give `sinceTime`.
#
# Seen: what the server is asked for with 0 and with 1. Needs npm.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
npm install --silent --no-audit --no-fund node@24.11.1 @kubernetes/client-node@2.0.2 >/dev/null
cat > follow.mjs <<'JS'
import { once } from "node:events"
import { createServer } from "node:http"
import { PassThrough } from "node:stream"
import { KubeConfig, Log } from "@kubernetes/client-node"

const server = createServer((request, response) => {
  console.log("tailLines:", new URL(request.url, "http://server").searchParams.get("tailLines"))
  response.end()
}).listen(0, "127.0.0.1")
await once(server, "listening")
const config = new KubeConfig()
const address = `http://127.0.0.1:${server.address().port}`
config.loadFromClusterAndUser({ name: "test", server: address, skipTLSVerify: true }, { name: "ann" })
for (const tailLines of [0, 1]) await new Log(config).log("default", "web", "web", new PassThrough(), { follow: true, tailLines })
process.exit()
JS
seen=$(npx node follow.mjs)
echo "$seen"
[[ $seen == "tailLines: null"$'\n'"tailLines: 1" ]]
