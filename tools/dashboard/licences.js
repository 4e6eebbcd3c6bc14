// Prints the licence of each package that a browser is sent.
import { readFileSync, readdirSync } from "node:fs";

const lock = JSON.parse(readFileSync("package-lock.json", "utf8"));
for (const [directory, entry] of Object.entries(lock.packages).sort()) {
  if (!directory || entry.dev || entry.optional) continue;
  const file = readdirSync(directory).find((name) => /^licen[cs]e/i.test(name));
  const text = file ? readFileSync(`${directory}/${file}`, "utf8").trim() : entry.license;
  console.log(`== ${directory.replace(/.*node_modules\//, "")} ${entry.version} (${entry.license})\n\n${text}\n`);
}
