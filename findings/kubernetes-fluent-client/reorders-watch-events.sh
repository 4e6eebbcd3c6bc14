#!/usr/bin/env bash
# kubernetes-fluent-client 3.11.11: a pod is deleted, and the program hears first that it is gone, and then that it is new.
#
# Watch() waits for the program's function after each event, but only within one packet from the server; the next packet starts at
# once beside it. So if the function takes a while, because it asks another service, later events overtake earlier ones, and
# two run at the same time for one object. A list of addresses or a gateway then keeps a pod that does not exist, for up to ten
# minutes. Under little load each event comes alone and is handled in time. Put events into a queue of your own.
#
# Seen: what a function that takes half a second hears, when pods "a" and "b" come up and "b" goes again. Needs npm.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
npm install --silent --no-audit --no-fund --maxsockets 4 node@24.11.1 kubernetes-fluent-client@3.11.11 >/dev/null
cat > watch.mjs <<'JS'
import { writeFileSync } from "node:fs"
import { createServer } from "node:http"
import { K8s, kind } from "kubernetes-fluent-client"

const event = (type, name) => {
  const object = { apiVersion: "v1", kind: "Pod", metadata: { name, uid: name, resourceVersion: "8" } }
  return JSON.stringify({ type, object }) + "\n"
}
const server = createServer((request, response) => {
  if (!request.url.includes("watch=")) return response.end('{"metadata": {"resourceVersion": "7"}, "items": []}')
  response.write(event("ADDED", "a") + event("ADDED", "b"))
  setTimeout(() => response.write(event("DELETED", "b")), 100)
})
await new Promise(resolve => server.listen(0, "127.0.0.1", resolve))
const cluster = { server: `http://127.0.0.1:${server.address().port}`, "insecure-skip-tls-verify": true }
writeFileSync(
  process.env.KUBECONFIG,
  JSON.stringify({
    "current-context": "test",
    contexts: [{ name: "test", context: { cluster: "test", user: "test" } }],
    clusters: [{ name: "test", cluster }],
    users: [{ name: "test", user: {} }],
  }),
)
const watcher = K8s(kind.Pod).Watch(async (pod, phase) => {
  console.log(phase, pod.metadata.name)
  await new Promise(resolve => setTimeout(resolve, 500))
})
await watcher.start()
setTimeout(() => process.exit(), 2000)
JS
seen=$(KUBECONFIG=$folder/kubeconfig node_modules/.bin/node watch.mjs)
echo "$seen"
[[ $seen == "ADDED a"$'\n'"DELETED b"$'\n'"ADDED b" ]]
