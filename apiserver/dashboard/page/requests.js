// The requests for an Ingress, HTTPRoute or GRPCRoute on all nodes: charts of the last hour, and the access log.
import { Card, Code, Group, SimpleGrid, Stack, Text } from "./libraries/core.js";
import { get } from "./api.js";
import { html } from "./html.js";
import { usePolled } from "./live.js";
import { Command, Loaded, Panel, shellCommand } from "./panel.js";
import { TimePlot } from "./plot.js";

const POLL_MS = 10_000;
const LINES = 20;
const COUNTS = [1, 10, 100, 1e3, 1e4, 1e5, 1e6].flatMap((item) => [item, 2 * item, 5 * item]);
const SECONDS = COUNTS.map((item) => item / 1000);

export const ROUTE_KINDS = ["networking.k8s.io/ingresses", "gateway.networking.k8s.io/httproutes", "gateway.networking.k8s.io/grpcroutes"];

const count = (value) => value.toLocaleString("en");
const duration = (seconds) => (seconds < 1 ? `${Math.round(seconds * 1000)} ms` : `${seconds.toFixed(1)} s`);
const CHARTS = [
  ["requests", "Requests per minute", "blue", count, COUNTS],
  ["latency", "Latency, 95th percentile", "grape", duration, SECONDS],
  ["clientErrors", "Client errors (4xx) per minute", "yellow", count, COUNTS],
  ["serverErrors", "Server errors (5xx) per minute", "red", count, COUNTS],
];

/** {data}, {error} or {loading}. `resource` is "traffic" or "accesslog". */
function useRequests(resource, namespace, parameters) {
  const path = `/apis/ingress.skiff.dev/v1alpha1/namespaces/${encodeURIComponent(namespace)}/${resource}?${new URLSearchParams(parameters)}`;
  return usePolled((signal) => get(path, { signal }).then((data) => ({ data }), (error) => ({ error })), POLL_MS, [path]) ?? { loading: true };
}

function Charts({ points }) {
  return html`<${SimpleGrid} cols=${{ base: 1, md: 2 }}>${CHARTS.map(([name, title, colour, format, steps]) => {
    const values = points.map((point) => point[name] ?? 0);
    const total = values.reduce((sum, value) => sum + value);
    const remark = name === "latency" ? total > 0 && `at most ${format(Math.max(...values))}` : `${format(total)} in the last hour`;
    // The last minute still grows, and a plot only takes new data if its time changes.
    return html`<${Card} key=${name} withBorder role="group" aria-label=${title}>
      <${Group} justify="space-between" mb="xs"><${Text} fw=${600}>${title}<//><${Text} size="sm" c="dimmed">${remark}<//><//>
      <${TimePlot} key=${values.at(-1)} label=${title} colour=${colour} format=${format} steps=${steps} points=${points.map((point) => [point.time, point[name]])} />
    <//>`;
  })}<//>`;
}

export function Requests({ kind, namespace, name }) {
  const object = `${kind.kind}/${name}`;
  const traffic = useRequests("traffic", namespace, { object });
  const log = useRequests("accesslog", namespace, { object, tailLines: LINES });
  const lines = log.data?.entries.map((entry) => entry.line).reverse() ?? [];
  const warnings = new Set([traffic, log].flatMap(({ data }) => data?.warnings ?? []));
  return html`<${Stack} gap="md">
    ${[...warnings].map((warning) => html`<${Text} key=${warning} size="sm" c="orange" role="alert">Incomplete: ${warning}.<//>`)}
    <${Loaded} sources=${[traffic]}>${traffic.data?.points.length > 0 && html`<${Charts} points=${traffic.data.points} />`}<//>
    <${Panel} title="Latest requests"><${Stack} gap="xs">
      <${Loaded} sources=${[log]}>
        ${lines.length ? html`<${Code} block>${lines.join("\n")}<//>` : !warnings.size && html`<${Text} size="sm" c="dimmed">No recent requests.<//>`}
      <//>
      <${Command} text=${shellCommand("skiffctl", "access-log", "-f", "-n", namespace, object.toLowerCase())} />
    <//><//>
  <//>`;
}
