// Diagnoses a pod or workload from pod status, with the rules of `skiffctl why`.
import { Text } from "./libraries/core.js";
import { get } from "./api.js";
import { html } from "./html.js";
import { allKinds, kindOf, pathOf } from "./kinds.js";
import { usePolled } from "./live.js";
import { useRoute } from "./route.js";
import { selectorOf } from "./states.js";

const POLL_MS = 15_000;
let causes; // [pattern, diagnosis] pairs from causes.txt

async function loadCauses() {
  const text = await (await fetch("causes.txt")).text();
  const lines = text.slice(text.indexOf("\n\n")).matchAll(/^(\S.*)\n((?: {2}.+\n)+)/gm);
  return [...lines].map(([, pattern, diagnosis]) => [new RegExp(pattern.replaceAll("(?P<", "(?<"), "s"), diagnosis.trim().replace(/\s+/g, " ")]);
}

/** Yields [message, container] from a pod's status. */
function* statusMessages({ status = {} }) {
  if (status.phase === "Succeeded") return;
  for (const item of [...(status.initContainerStatuses ?? []), ...(status.containerStatuses ?? [])]) {
    const { waiting, terminated = item.lastState?.terminated } = item.state ?? {};
    if (waiting?.message && waiting.reason !== "CrashLoopBackOff") yield [`${waiting.reason}: ${waiting.message}`, item.name];
    else if (terminated && !item.ready) yield [`${terminated.reason}: ${terminated.message ?? ""} exit code ${terminated.exitCode}`, item.name];
  }
  const scheduled = status.conditions?.find((condition) => condition.type === "PodScheduled" && condition.status !== "True");
  if (scheduled?.message) yield [scheduled.message];
}

function diagnosis(pod) {
  const { metadata, spec } = pod;
  const matches = [...statusMessages(pod)].map(([message, container]) => [causes.findIndex(([pattern]) => pattern.test(message)), message, container]);
  const [causeIndex, message, name] = matches.filter(([index]) => index >= 0).sort((a, b) => a[0] - b[0])[0] ?? [];
  if (!message) return "";
  const containerSpec = [...(spec.initContainers ?? []), ...spec.containers].find((item) => item.name === name);
  const owner = metadata.ownerReferences?.find((ownerReference) => ownerReference.controller) ?? { kind: "Pod", name: metadata.name };
  const hash = `-${metadata.labels?.["pod-template-hash"]}`;
  const { type, ...groups } = causes[causeIndex][0].exec(message).groups ?? {};
  const variables = {
    ...groups,
    type: allKinds().find((item) => [item.plural, item.kind.toLowerCase()].includes(type?.split(".")[0]))?.kind ?? type,
    pod: metadata.name, container: name, node: spec.nodeName, image: containerSpec?.image,
    memory: containerSpec?.resources?.limits?.memory ?? "the node has",
    owner: owner.name.endsWith(hash) ? `deployment/${owner.name.slice(0, -hash.length)}` : `${owner.kind.toLowerCase()}/${owner.name}`,
  };
  const text = causes[causeIndex][1].replace(/\{(\w+)\}/g, (_, key) => variables[key] ?? "");
  return text[0].toUpperCase() + text.slice(1);
}

/** `object` is a pod, of which the metadata are enough, or a workload. */
export function Why({ kind, object }) {
  const isPast = Boolean(useRoute().query.at);
  const [{ metadata }, labelSelector] = [object, selectorOf(object)];
  const query = kind.id === "pods" ? { fieldSelector: `metadata.name=${metadata.name}` } : labelSelector && { labelSelector };
  const path = query && !isPast && `${pathOf(kindOf("pods"), metadata.namespace)}?${new URLSearchParams({ ...query, limit: 20 })}`;
  const result = usePolled(async (signal) => {
    if (!path) return "";
    causes ??= await loadCauses();
    return (await get(path, { signal })).items.map(diagnosis).find(Boolean);
  }, POLL_MS, [path]);
  return result ? html`<${Text} size="sm" style=${{ overflowWrap: "anywhere" }}>${result}<//>` : null;
}
