// Which pods a NetworkPolicy selects, and what it allows them. The text comes from diagnostics/trace.
import { Anchor, Group, SimpleGrid, Table, Text } from "./libraries/core.js";
import { useQuery } from "./diagnostics.js";
import { capitalized } from "./format.js";
import { html } from "./html.js";
import { kindOf, routeOf } from "./kinds.js";
import { Loaded, NotChecked, Panel } from "./panel.js";
import { link } from "./route.js";

const MAX_PODS = 12;

/** `names` are NAME or NAMESPACE/NAME. */
const Pods = ({ names, namespace }) => html`<${Group} gap="2px 12px">${names.slice(0, MAX_PODS).map((name) => html`
  <${Anchor} key=${name} size="sm" href=${link(routeOf(kindOf("pods"), ...[namespace, ...name.split("/")].slice(-2)))}>${name}<//>`)}
  ${names.length > MAX_PODS && html`<${Text} size="sm" c="dimmed">and ${names.length - MAX_PODS} more<//>`}<//>`;

const Direction = ({ title, peerTitle, direction: { summary, rules = [] }, namespace }) => html`<${Panel} title=${title}>
  <${Text} size="sm">${rules.length ? "This policy allows only:" : `This policy ${summary}.`}<//>
  ${rules.length > 0 && html`<${Table} mt="xs"><${Table.Thead}><${Table.Tr}><${Table.Th} pl=${0}>${peerTitle}<//><${Table.Th}>Ports<//><//><//>
    <${Table.Tbody}>${rules.map(({ peers, ports, pods = [] }, index) => html`<${Table.Tr} key=${index}>
      <${Table.Td} pl=${0} className="wrap">${peers.map((peer, position) => html`<div key=${position}>${position > 0 && "or "}${peer}</div>`)}
        <${Pods} names=${pods} namespace=${namespace} /><//>
      <${Table.Td} valign="top">${ports.join(", ")}<//><//>`)}<//><//>`}<//>`;

export function PolicyEffect({ object }) {
  const { namespace, name, resourceVersion } = object.metadata;
  const result = useQuery({ query: "policy", namespace, name }, resourceVersion);
  if (!result.data) return html`<${Panel} title="Selected pods"><${Loaded} sources=${[result]} /><//>`;
  const { policy: { selects, pods = [], ingress, egress }, podsRead, notChecked } = result.data;
  return html`
    <${Panel} title="Selected pods"><${Text} size="sm">${capitalized(selects)}<//>
      <${Pods} names=${pods} namespace=${namespace} />
      ${podsRead && !pods.length && html`<${Text} size="sm" className="alarming">No pod matches, so this policy has no effect now.<//>`}
      <${NotChecked} items=${notChecked} /><//>
    <${SimpleGrid} cols=${{ base: 1, lg: 2 }}>
      <${Direction} title="Ingress" peerTitle="Allowed from" direction=${ingress} namespace=${namespace} />
      <${Direction} title="Egress" peerTitle="Allowed to" direction=${egress} namespace=${namespace} /><//>
    <${Text} size="sm" c="dimmed">Policies are additive: another one may allow more.${" "}
      <${Anchor} inherit href=${link(["trace"], { namespace })}>Trace a connection<//> to evaluate all of them.<//>`;
}
