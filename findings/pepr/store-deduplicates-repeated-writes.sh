#!/usr/bin/env bash
# pepr 1.1.4 (Kubernetes operators in TypeScript): its store reads "off" after setItem() of "on", "off" and "on".
#
# The store collects what it is told for four seconds, and sends each different change once, where it came first. So a value that returns
# is lost, and so is one that is set again after its removal. And the server takes all changes of that time or none: if
# one removes a key that is not there, which does nothing in the Web Storage that the docs compare it with, the others are
# gone, too. clear() fails in the same way as soon as there are two keys. Tests that change one value and wait are right.
#
# Seen: what the server has after "on", "off" and "on", and then setItem("image", …) with removeItem("lock"). Needs npm.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
npm install --silent --no-audit --no-fund --ignore-scripts --omit=peer pepr@1.1.4 >/dev/null
cat > module.js <<'JS'
const { writeFileSync } = require("node:fs")
const { createServer } = require("node:http")
const { setTimeout: sleep } = require("node:timers/promises")
const { applyPatch } = require("fast-json-patch")
const { Capability, PeprModule } = require("pepr")

let store = { metadata: { labels: {}, resourceVersion: "1" }, data: { "shop-v2-mode": "off" } }
const server = createServer(async (request, response) => {
    let body = ""
    for await (const part of request) body += part
    let answer = /peprstores\?/.test(request.url) ? { metadata: { resourceVersion: "1" }, items: [store] } : store
    if (request.method === "PATCH") {
        try {
            answer = store = applyPatch(store, JSON.parse(body), true, false).newDocument
        } catch (error) {
            response.statusCode = 422
            answer = { kind: "Status", code: 422, message: error.name }
        }
    }
    response.setHeader("Content-Type", "application/json")
    response.write(JSON.stringify(answer))
    if (!request.url.includes("watch=true")) response.end()
})
server.listen(0, "127.0.0.1", () => {
    const cluster = { server: `http://127.0.0.1:${server.address().port}`, "insecure-skip-tls-verify": true }
    const contexts = [{ name: "test", context: { cluster: "test", user: "me" } }]
    const kubeconfig = { contexts, users: [{ name: "me", user: {} }], clusters: [{ name: "test", cluster }], "current-context": "test" }
    writeFileSync(process.env.KUBECONFIG, JSON.stringify(kubeconfig))
    const shop = new Capability({ name: "shop", description: "A shop" })
    shop.Store.onReady(async () => {
        for (const mode of ["on", "off", "on"]) shop.Store.setItem("mode", mode)
        await sleep(5000)
        shop.Store.setItem("image", "shop:2")
        shop.Store.removeItem("lock")
        await sleep(5000)
        console.log(store.data)
        process.exit()
    })
    new PeprModule({ pepr: { uuid: "test", onError: "ignore" } }, [shop], { deferStart: true })
})
JS
seen=$(KUBECONFIG=$folder/config LOG_LEVEL=silent node module.js)
echo "$seen"
[[ $seen == "{ 'shop-v2-mode': 'off' }" ]]
