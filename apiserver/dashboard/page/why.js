// Shows the diagnosis of `skiffctl why`. The rules are in diagnostics/why.
import { Badge, Button, Card, Code, Group, Stack, Text, useEffect } from "./libraries/core.js";
import { useManualQuery, useQuery } from "./diagnostics.js";
import { html } from "./html.js";
import { Loaded, NotChecked } from "./panel.js";

const VERDICTS = { ok: ["teal", "No problem found"], problem: ["red", "Problem"], unknown: ["gray", "Undetermined"] };
const PROBED_KINDS = ["Pod", "Deployment", "StatefulSet", "DaemonSet", "Service", "Ingress", "HTTPRoute"];

const queryOf = (kind, { metadata: { namespace, name } }) =>
  ({ query: "why", group: kind.group, version: kind.version, resource: kind.plural, namespace, name });

/** The first line of the diagnosis of an object that looks unhealthy. Its metadata are enough. */
export function WhyLine({ kind, object }) {
  const result = useQuery(queryOf(kind, object), object.metadata.resourceVersion);
  return html`<${Loaded} sources=${[result]}>${result.data?.verdict !== "ok" && html`<${Text} size="sm" className="wrap">${result.data?.summary}<//>`}<//>`;
}

const Lines = ({ label, items = [] }) => items.filter(Boolean).map((item, index) => html`
  <${Text} key=${index} size="sm" className="wrap"><${Text} span inherit c="dimmed">${label}: <//>${item}<//>`);

const Finding = ({ finding, isFirst }) => html`<${Stack} gap=${4} mt="xs">
  ${!isFirst && html`<${Text} size="sm" fw=${600} className="wrap">${finding.object}: ${finding.cause} (${finding.confidence})<//>`}
  <${Lines} label="Observed" items=${finding.observed} />
  ${finding.log?.length > 0 && html`<${Code} block mah=${220} tabIndex=${0}>${finding.log.join("\n")}<//>`}
  <${Lines} label="Consequence" items=${finding.consequences} />
  <${Lines} label="Fix" items=${[finding.fix]} /><//>`;

/** The whole diagnosis. It reads objects, events and logs, and connects to pods only after a click. */
export function Diagnosis({ kind, object }) {
  const query = queryOf(kind, object);
  const passive = useQuery(query, object.metadata.resourceVersion);
  const [probed, probe] = useManualQuery();
  useEffect(() => void probe(null), [object.metadata.generation, passive.data?.verdict]); // an old probe must not hide a change
  const canProbe = PROBED_KINDS.includes(kind.kind);
  const result = probed ?? passive;
  const { verdict, summary, findings = [], checked = [], notChecked, notes } = result.data ?? {};
  const [color, label] = VERDICTS[verdict] ?? [];
  return html`<${Card} withBorder role="group" aria-label="Diagnosis">
    <${Group} gap="sm" mb=${4}><${Text} fw=${600}>Diagnosis<//>
      ${label && html`<${Badge} tt="none" fw=${500} variant="light" color=${color}>${label}<//>`}
      ${probed?.data && html`<${Text} size="xs" c="dimmed">tested at ${probed.time.toLocaleTimeString()}<//>`}
      ${canProbe && html`<${Button} ml="auto" size="compact-sm" variant="default" loading=${probed?.loading} disabled=${passive.loading}
        title="Sends HTTP requests to the pods through the apiserver" onClick=${() => probe({ ...query, probe: true })}>Test connections<//>`}<//>
    <${Loaded} sources=${[result]}>
      ${verdict === "unknown" && html`<${Text} size="sm">Some checks were not made; the others found no problem.${canProbe && !probed && " To run the probes, click Test connections."}<//>`}
      ${verdict === "problem" && html`<${Text} size="sm" fw=${600} className="wrap">${summary}<//>`}
      ${findings.map((finding, index) => html`<${Finding} key=${index} finding=${finding} isFirst=${index === 0} />`)}
      <${Lines} label="Note" items=${notes} />
      ${!findings.length && checked.length > 0 && html`<${Text} size="xs" c="dimmed" className="wrap">Checked: ${checked.join("; ")}<//>`}
      <${NotChecked} items=${notChecked} />
    <//><//>`;
}
