// Draws an application from route to volume. Nodes, edges and their states come from diagnostics/graph.py.
import { Alert, Anchor, Card, Group, Stack, Text, Title } from "./libraries/core.js";
import { useQuery } from "./diagnostics.js";
import { html } from "./html.js";
import { byKind, routeOf } from "./kinds.js";
import { useObjects } from "./live.js";
import { Loaded, NotChecked } from "./panel.js";
import { link } from "./route.js";

const GRAPH_KINDS = [
  "pods", "services", "persistentvolumeclaims", "apps/deployments", "apps/statefulsets", "apps/daemonsets", "batch/cronjobs", "batch/jobs",
  "networking.k8s.io/ingresses", "gateway.networking.k8s.io/gateways", "gateway.networking.k8s.io/httproutes", "gateway.networking.k8s.io/grpcroutes",
];
const WIDTH = 144, HEIGHT = 46, GAP = 44, ROW = 62, MARGIN = 4; // pixels
const MAX_NAME = 16; // characters
const SHORT_KINDS = { PersistentVolumeClaim: "PVC", PersistentVolume: "PV", ReplicationController: "RC" };
const EDGES = { ok: ["", "resolves"], unknown: ["?", "not checked"], affected: ["!", "not ready"], broken: ["×", "broken"] };

/** The Jobs of a CronJob are drawn as their CronJob. */
export const hasGraph = (kind, { metadata }) =>
  GRAPH_KINDS.includes(kind.id) && !(kind.id === "batch/jobs" && metadata.ownerReferences?.some((owner) => owner.kind === "CronJob"));

const titleOf = (node) => `${SHORT_KINDS[node.kind] ?? node.kind} ${node.name}`;
const shorten = (name) => (name.length > MAX_NAME ? `${name.slice(0, MAX_NAME - 6)}…${name.slice(-5)}` : name);

/** Returns the nodes by ID, with x and y. Depth first: a node shares the row of its first new child. */
function layOut({ nodes, edges }) {
  const columns = [...new Set(nodes.map((node) => node.column))].sort();
  const byId = new Map(nodes.map((node) => [node.id, node]));
  const outgoing = Map.groupBy(edges, (edge) => edge.source);
  const placed = new Map();
  let row = 0;
  const place = (node) => {
    if (placed.has(node.id)) return;
    const first = row;
    placed.set(node.id, { ...node, x: MARGIN + columns.indexOf(node.column) * (WIDTH + GAP), y: MARGIN + row * ROW });
    for (const edge of outgoing.get(node.id) ?? []) place(byId.get(edge.target));
    if (row === first) row++;
  };
  [...nodes].sort((a, b) => a.id.localeCompare(b.id)).forEach(place); // an ID starts with its column
  return { placed, width: columns.length * (WIDTH + GAP) - GAP + 2 * MARGIN, height: (row - 1) * ROW + HEIGHT + 2 * MARGIN };
}

function Edge({ from, to, status, reason }) {
  const [x1, y1, x2, y2] = [from.x + WIDTH, from.y + HEIGHT / 2, to.x, to.y + HEIGHT / 2];
  const [x, y] = [x2 - GAP / 2, (y1 + y2) / 2];
  const [mark, meaning] = EDGES[status];
  return html`<g className="edge" data-status=${status} role="img"><title>${`${titleOf(from)} → ${titleOf(to)}: ${meaning}${reason && `, ${reason}`}`}</title>
    <path d=${`M${x1},${y1} H${x2 - GAP} C${x},${y1} ${x},${y2} ${x2},${y2}`} />
    ${mark && html`<circle cx=${x} cy=${y} r="9" /><text x=${x} y=${y + 4.5}>${mark}</text>`}</g>`;
}

function Node({ node, isCurrent }) {
  const { x, y, status, hiddenPods, detail } = node;
  const kind = status !== "missing" && byKind(node.apiVersion, node.kind);
  const note = status === "missing" ? ", missing" : hiddenPods ? `, +${hiddenPods} pods` : "";
  return html`<a className="vertex" data-status=${status} aria-current=${isCurrent} href=${kind ? link(routeOf(kind, node.namespace, node.name)) : undefined}
    aria-label=${titleOf(node) + note}><title>${`${titleOf(node)}${detail && `: ${detail}`}`}</title>
    <rect x=${x} y=${y} width=${WIDTH} height=${HEIGHT} rx="8" />
    <text className="kind" x=${x + 9} y=${y + 18}>${SHORT_KINDS[node.kind] ?? node.kind}${note}</text><text x=${x + 9} y=${y + 35}>${shorten(node.name)}</text></a>`;
}

/** Describes edges in words; those that differ only in their source, such as the pods of one workload, share a line. */
const describe = (edges) => [...Map.groupBy(edges, (edge) => edge.target + edge.reason).values()].map(([{ from, to, reason }, ...others]) =>
  `${titleOf(from)}${others.length ? ` and ${others.length} more` : ""} → ${titleOf(to)}: ${reason}`);

/** The graph around one object, or of the whole namespace without `kind` and `name`. */
export function Graph({ namespace, kind, name, version }) {
  const result = useQuery({ query: "graph", namespace, kind, name }, version);
  if (!result.data) return html`<${Loaded} sources=${[result]} />`;
  const { nodes, notChecked } = result.data;
  if (!nodes.length) return html`<${Text} size="sm" c="dimmed">There are no pods in ${namespace}.<//><${NotChecked} items=${notChecked} />`;
  const { placed, width, height } = layOut(result.data);
  const edges = result.data.edges.map((edge) => ({ ...edge, from: placed.get(edge.source), to: placed.get(edge.target) }));
  const withStatus = (status) => edges.filter((edge) => edge.status === status);
  const explained = new Set(withStatus("broken").flatMap((edge) => [edge.source, edge.target]).concat(withStatus("affected").map((edge) => edge.source)));
  const problems = [...describe(withStatus("broken")),
    ...nodes.filter((node) => node.status === "problem" && !explained.has(node.id)).map((node) => `${titleOf(node)}: ${node.detail}`)];
  return html`<${Stack} gap="sm">
    ${problems.length > 0 && html`<${Alert} color="red" role="alert" title="Problems">${problems.map((line) => html`<div key=${line} className="wrap">${line}</div>`)}<//>`}
    <${Card} withBorder><div className="graph" tabIndex=${0}>
      <svg viewBox=${`0 0 ${width} ${height}`} style=${{ maxWidth: width, minWidth: 0.78 * width }} role="group" aria-label="Application graph">
        ${Object.keys(EDGES).flatMap(withStatus).map((edge) => html`<${Edge} key=${edge.source + edge.target} ...${edge} />`)}
        ${[...placed.values()].map((node) => html`<${Node} key=${node.id} node=${node} isCurrent=${node.kind === kind && node.name === name} />`)}
      </svg></div>
      <${Group} gap="4px 16px" mt="sm">${Object.entries(EDGES).map(([status, [mark, meaning]]) => html`
        <${Text} key=${status} size="xs" c="dimmed"><span className="edge legend" data-status=${status}>${mark}</span> ${meaning}<//>`)}
        <${Text} size="xs" c="dimmed">For DNS, NetworkPolicies, certificates and listening ports,${" "}
          <${Anchor} inherit href=${link(["trace"], { namespace, destination: ["Service", "Ingress", "HTTPRoute"].includes(kind) && `${kind.toLowerCase()}/${name}` })}>trace a connection<//>.<//><//>
      <${NotChecked} items=${[...describe(withStatus("unknown")), ...notChecked]} /><//>
  <//>`;
}

export function ApplicationsPage({ namespace }) {
  const namespaces = useObjects(namespace ? null : "/api/v1/namespaces");
  return html`<${Stack} gap="sm"><${Title} order=${1} size="h3">Applications${namespace && ` in ${namespace}`}<//>
    ${namespace ? html`<${Graph} namespace=${namespace} />` : html`<${Text} size="sm" c="dimmed">Choose a namespace.<//>
      <${Group}>${namespaces.items.map(({ metadata: { name } }) => html`<${Anchor} key=${name} size="sm" href=${link(["graph"], { namespace: name })}>${name}<//>`)}<//>`}<//>`;
}
