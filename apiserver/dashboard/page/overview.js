// The state of the cluster or of one namespace: what runs, what has problems, resource usage, and the last events.
import {
  Alert, Anchor, Badge, Card, Group, IconCheck, RingProgress, SimpleGrid, Stack, Table, Text, ThemeIcon, Title, useMemo,
} from "./libraries/core.js";
import { html } from "./html.js";
import { Involved, newestFirst, timeOf } from "./events.js";
import { kindOf, routeOf } from "./kinds.js";
import { ConnectionAlert } from "./list.js";
import { useNow, useObjects, useTable } from "./live.js";
import { link, useRoute } from "./route.js";
import { Usage } from "./usage.js";
import { Why } from "./why.js";
import { age, quantity, stateColor } from "./format.js";

const WORKLOADS = [
  ["apps/deployments", (item) => [item.status?.readyReplicas ?? 0, item.spec.replicas ?? 1]],
  ["apps/statefulsets", (item) => [item.status?.readyReplicas ?? 0, item.spec.replicas ?? 1]],
  ["apps/daemonsets", (item) => [item.status?.numberReady ?? 0, item.status?.desiredNumberScheduled ?? 0]],
];
const COLOURS = { teal: "teal.6", blue: "blue.5", yellow: "yellow.5", red: "red.6", gray: "gray.5" };

const isReady = (node) => node.status?.conditions?.some((condition) => condition.type === "Ready" && condition.status === "True");

function StatCard({ title, value, of, parts, href }) {
  const total = parts.reduce((sum, [, count]) => sum + count, 0);
  const sections = parts.filter(([, count]) => count).map(([colour, count]) => ({ value: (100 * count) / total, color: COLOURS[colour] }));
  return html`
    <${Card} withBorder component="a" href=${href} className="figure">
      <${Group} wrap="nowrap">
        <${RingProgress} size=${68} thickness=${7} sections=${sections} aria-hidden="true" />
        <div><${Text} size="sm" c="dimmed">${title}<//>
          <${Text} size="xl" fw=${700}>${value}<${Text} span c="dimmed" fw=${400}> of ${of}<//><//></div>
      <//>
    <//>
  `;
}

/** `lists` are those that `rows` were found in. */
function Attention({ rows, lists }) {
  const unread = lists.find((list) => list.error) ?? lists.find((list) => list.loading);
  if (!rows.length && unread) return html`<${Text} size="sm" c="dimmed">${unread.error ? "This could not be read." : "Loading…"}<//>`;
  if (!rows.length)
    return html`<${Group} gap="sm" py="xs"><${ThemeIcon} color="teal" variant="light" radius="xl"><${IconCheck} size=${16} /><//>
      <${Text} size="sm">Everything that should run is running.<//><//>`;
  return html`<${Table} verticalSpacing=${6}><${Table.Tbody}>${rows.slice(0, 8).map(({ kind, object, namespace, name, state }) => html`
    <${Table.Tr} key=${kind.id + namespace + name}>
      <${Table.Td} pl=${0}><${Anchor} size="sm" href=${link(routeOf(kind, namespace, name))}>${name}<//>
        <${Text} size="xs" c="dimmed">${kind.kind}${namespace && ` in ${namespace}`}<//>
        ${object && html`<${Why} kind=${kind} object=${object} />`}<//>
      <${Table.Td} ta="right" pr=${0}><${Badge} tt="none" fw=${500} variant="light" color=${stateColor(state) || "yellow"}>${state}<//><//>
    <//>`)}<//><//>
    ${rows.length > 8 && html`<${Text} size="xs" c="dimmed">and ${rows.length - 8} more<//>`}`;
}

function Latest({ events }) {
  const now = useNow();
  return html`<${Table} verticalSpacing=${6}><${Table.Tbody}>${events.map((event) => html`
    <${Table.Tr} key=${event.metadata.uid}>
      <${Table.Td} pl=${0}>
        <${Text} size="sm" lineClamp=${2}>${event.message}<//>
        <${Text} size="xs" c="dimmed" className="clip" maw="60vw"><${Involved} event=${event} size="xs" />, ${age(timeOf(event), now)} ago<//><//>
      <${Table.Td} ta="right" pr=${0} w=${150}><${Badge} maw=${150} tt="none" fw=${500} variant="light" color=${event.type === "Warning" ? "red" : "gray"}>${event.reason}<//><//>
    <//>`)}<//><//>`;
}

/** Objects with problems, the most serious kinds first. */
function findProblems(nodes, workloads, pods, state) {
  const rows = nodes.filter((node) => !isReady(node)).map((node) => ({ kind: kindOf("nodes"), namespace: "", name: node.metadata.name, state: "NotReady" }));
  for (const { id, object, ready, wanted } of workloads)
    if (ready < wanted) rows.push({ kind: kindOf(id), object, ...object.metadata, state: `${ready} of ${wanted} ready` });
  for (const row of pods) if (["red", "yellow"].includes(stateColor(state(row)))) rows.push({ kind: kindOf("pods"), object: row.object, ...row.object.metadata, state: state(row) });
  return rows;
}

/** Asks a user without cluster-wide access to select a namespace. */
function ForbiddenAlert({ error, namespace, user }) {
  if (namespace || error.status !== 403) return html`<${Alert} color="red" role="alert">${error.message}<//>`;
  const [, own] = /^system:serviceaccount:([^:]+):/.exec(user.username) ?? [];
  return html`<${Alert} color="yellow" role="alert" title="Choose a namespace">
    Your account may not see all namespaces. Choose one above, or type its name there.
    ${own && html` Your account is in <${Anchor} size="sm" href=${link([], { namespace: own })}>${own}<//>.`} (${error.message})<//>`;
}

export function Overview({ namespace, user }) {
  const isPast = Boolean(useRoute().query.at);
  const at = (id) => {
    const [group, plural] = id.includes("/") ? id.split("/") : ["", id];
    return `${group ? `/apis/${group}/v1` : "/api/v1"}${namespace ? `/namespaces/${namespace}` : ""}/${plural}`;
  };
  const pods = useTable(at("pods"));
  const nodes = useObjects(namespace ? null : "/api/v1/nodes");
  const lists = WORKLOADS.map(([id]) => useObjects(at(id)));
  const events = useObjects(at("events"));
  const status = pods.columns.findIndex((column) => column.name === "Status");
  const state = (row) => String(row.cells[status]);
  const workloads = WORKLOADS.flatMap(([id, count], index) => lists[index].items.map((object) => {
    const [ready, wanted] = count(object);
    return { id, object, ready, wanted };
  }));
  const counts = { teal: 0, blue: 0, yellow: 0, red: 0, gray: 0 };
  for (const row of pods.items) counts[stateColor(state(row)) || "gray"]++;
  const complete = workloads.filter((workload) => workload.ready >= workload.wanted).length;
  const recent = useMemo(() => newestFirst(events.items).slice(0, 8), [events.items]);
  const allocatable = (resource) => nodes.items.reduce((sum, node) => sum + quantity(node.status?.allocatable?.[resource]), 0);
  const up = nodes.items.filter(isReady).length;
  return html`
    <${Stack}>
      <${Title} order=${1} size="h3">${namespace ? `Namespace ${namespace}` : "Overview"}<//>
      <${ConnectionAlert} list=${pods} />
      ${pods.error && html`<${ForbiddenAlert} error=${pods.error} namespace=${namespace} user=${user} />`}
      <${SimpleGrid} cols=${{ base: 1, xs: 2, lg: 3 }}>
        ${nodes.items.length > 0 && html`<${StatCard} title="Nodes ready" value=${up} of=${nodes.items.length}
          parts=${[["teal", up], ["red", nodes.items.length - up]]} href=${link(["nodes"])} />`}
        <${StatCard} title="Pods running" value=${counts.teal} of=${pods.items.length} parts=${Object.entries(counts)} href=${link(["pods"])} />
        <${StatCard} title="Workloads complete" value=${complete} of=${workloads.length}
          parts=${[["teal", complete], ["yellow", workloads.length - complete]]} href=${link(["apps", "deployments"])} />
      <//>
      ${nodes.items.length > 0 && !isPast && html`<${Usage} path="nodes" total=${["cpu", "memory"].map(allocatable)} />`}
      <${SimpleGrid} cols=${{ base: 1, lg: 2 }}>
        <${Card} withBorder><${Text} fw=${600} mb="xs">Needs attention<//>
          <${Attention} rows=${findProblems(nodes.items, workloads, pods.items, state)} lists=${[pods, ...lists]} /><//>
        <${Card} withBorder><${Group} justify="space-between" mb="xs"><${Text} fw=${600}>Latest events<//>
          <${Anchor} size="sm" href=${link(["events"])}>All<//><//>
          ${recent.length ? html`<${Latest} events=${recent} />` : html`<${Text} size="sm" c="dimmed">${events.error ? "These could not be read." : events.loading ? "Loading…" : "None in the last hour."}<//>`}<//>
      <//>
    <//>
  `;
}
