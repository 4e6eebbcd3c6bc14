// What is wrong with a pod or a workload, and what mends it, as `skiffctl why` says it. The status of pods tells most.
import { Text } from "./libraries/core.js";
import { get } from "./api.js";
import { html } from "./html.js";
import { allKinds, kindOf, pathOf } from "./kinds.js";
import { usePolled } from "./live.js";
import { useRoute } from "./route.js";
import { selectorOf } from "./states.js";

const LOOK_MS = 15_000;
let meanings; // patterns for the words of services, each with a sentence: the table of skiffctl

async function table() {
  const text = await (await fetch("causes.txt")).text();
  const lines = text.slice(text.indexOf("\n\n")).matchAll(/^(\S.*)\n((?: {2}.+\n)+)/gm);
  return [...lines].map(([, pattern, sentence]) => [new RegExp(pattern.replaceAll("(?P<", "(?<"), "s"), sentence.trim().replace(/\s+/g, " ")]);
}

/** What is said of a pod, and the container that it is about. */
function* words({ status = {} }) {
  if (status.phase === "Succeeded") return;
  for (const one of [...(status.initContainerStatuses ?? []), ...(status.containerStatuses ?? [])]) {
    const { waiting, terminated = one.lastState?.terminated } = one.state ?? {};
    if (waiting?.message && waiting.reason !== "CrashLoopBackOff") yield [`${waiting.reason}: ${waiting.message}`, one.name];
    else if (terminated && !one.ready) yield [`${terminated.reason}: ${terminated.message ?? ""} exit code ${terminated.exitCode}`, one.name];
  }
  const scheduled = status.conditions?.find((one) => one.type === "PodScheduled" && one.status !== "True");
  if (scheduled?.message) yield [scheduled.message];
}

function sentence(pod) {
  const { metadata, spec } = pod;
  const told = [...words(pod)].map(([said, container]) => [meanings.findIndex(([pattern]) => pattern.test(said)), said, container]);
  const [place, said, name] = told.filter(([index]) => index >= 0).sort((a, b) => a[0] - b[0])[0] ?? [];
  if (!said) return "";
  const own = [...(spec.initContainers ?? []), ...spec.containers].find((one) => one.name === name);
  const owner = metadata.ownerReferences?.find((one) => one.controller) ?? { kind: "Pod", name: metadata.name };
  const hash = `-${metadata.labels?.["pod-template-hash"]}`;
  const { type, ...groups } = meanings[place][0].exec(said).groups ?? {};
  const known = {
    ...groups,
    type: allKinds().find((one) => [one.plural, one.kind.toLowerCase()].includes(type?.split(".")[0]))?.kind ?? type,
    pod: metadata.name, container: name, node: spec.nodeName, image: own?.image,
    memory: own?.resources?.limits?.memory ?? "the node has",
    owner: owner.name.endsWith(hash) ? `deployment/${owner.name.slice(0, -hash.length)}` : `${owner.kind.toLowerCase()}/${owner.name}`,
  };
  const text = meanings[place][1].replace(/\{(\w+)\}/g, (_, key) => known[key] ?? "");
  return text[0].toUpperCase() + text.slice(1);
}

/** `object` is a pod, of which the metadata are enough, or a workload. */
export function Why({ kind, object }) {
  const isPast = Boolean(useRoute().query.at);
  const [{ metadata }, labelSelector] = [object, selectorOf(object)];
  const query = kind.id === "pods" ? { fieldSelector: `metadata.name=${metadata.name}` } : labelSelector && { labelSelector };
  const path = query && !isPast && `${pathOf(kindOf("pods"), metadata.namespace)}?${new URLSearchParams({ ...query, limit: 20 })}`;
  const found = usePolled(async (signal) => {
    if (!path) return "";
    meanings ??= await table();
    return (await get(path, { signal })).items.map(sentence).find(Boolean);
  }, LOOK_MS, [path]);
  return found ? html`<${Text} size="sm" style=${{ overflowWrap: "anywhere" }}>${found}<//>` : null;
}
