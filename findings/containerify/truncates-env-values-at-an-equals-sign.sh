#!/usr/bin/env bash
# containerify 4.1.0 (npm, images of Node without Docker): `--env "NODE_OPTIONS=--max-old-space-size=3072"` loses "=3072".
#
# Each variable, and each label, ends at its second "=". So the address of a database loses the last of its options, and a secret
# in base64 its end; the build says "Done!". Second surprise: the entrypoint is set, but the command of the base image stays, so
# on top of the official `node` images "node worker.js" becomes "node worker.js node". A Dockerfile would clear it. Put variables
# into containerify.json, which is taken as it is, and do not read queue names from the command line.
#
# Seen: what the image starts, and with which variables. A small server plays the registry with a base image. Needs npm.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
npm install --silent --no-audit --no-fund containerify@4.1.0 >/dev/null
mkdir -p shop/node_modules
echo '{"name": "shop"}' > shop/package.json
echo 'console.log(process.argv)' > shop/worker.js
cat > build.js <<'JS'
const { execFile, execFileSync } = require("node:child_process")
const { createHash } = require("node:crypto")
const { createServer } = require("node:http")

const hash = (text) => `sha256:${createHash("sha256").update(text).digest("hex")}`
const rootfs = { type: "layers", diff_ids: [] }
const base = JSON.stringify({ architecture: "amd64", os: "linux", config: { Env: [], Cmd: ["node"] }, rootfs })
const type = "application/vnd.oci.image"
const config = { mediaType: `${type}.config.v1+json`, digest: hash(base), size: base.length }
const manifest = JSON.stringify({ schemaVersion: 2, mediaType: `${type}.manifest.v1+json`, config, layers: [] })
const registry = createServer((request, response) => {
  const found = request.url.includes("/manifests/")
  response.setHeader("Content-Type", found ? `${type}.manifest.v1+json` : "application/octet-stream")
  response.end(found ? manifest : base)
})
registry.listen(0, "127.0.0.1", () => {
  const options = ["--fromRegistry", `http://127.0.0.1:${registry.address().port}/v2/`, "--fromImage", "node:22"]
  options.push("--toImage", "shop:1", "--toTar", "shop.tar", "--folder", "shop", "--platform", "linux/amd64")
  options.push("--entrypoint", "node worker.js", "--env", "NODE_OPTIONS=--max-old-space-size=3072")
  execFile("npx", ["containerify", ...options], (error, output) => {
    if (error) throw new Error(output)
    const { Entrypoint, Cmd, Env } = JSON.parse(execFileSync("tar", ["-xOf", "shop.tar", "config.json"])).config
    console.log([...Entrypoint, ...Cmd].join(" "))
    console.log(Env.join("\n"))
    registry.close()
  })
})
JS
seen=$(node build.js)
echo "$seen"
[[ $seen == "node worker.js node
NODE_OPTIONS=--max-old-space-size" ]]
