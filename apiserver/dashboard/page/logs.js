// The logs of a pod, or of all pods of a workload together, as they are written.
import {
  ActionIcon, Alert, Checkbox, Group, IconDownload, IconSearch, Select, Stack, Text, TextInput, Tooltip, useEffect,
  useMemo, useRef, useState,
} from "./libraries/core.js";
import { send } from "./api.js";
import { html } from "./html.js";
import { Loaded } from "./panel.js";
import { kindOf, pathOf } from "./kinds.js";
import { useObjects, usePolled } from "./live.js";

const MAX_LINES = 5000; // lines
const POLL_MS = 1000;
const COLOURS = /\x1b\[[0-9;?]*[A-Za-z]/g;

/** The newest lines of all `pods` as {id, time, text, pod}, in their order. Browsers allow few open connections, so this polls each second. */
function useLogs(pods, container, previous) {
  const dependencies = [pods.map((pod) => pod.metadata.uid).join(), container, previous];
  const buffer = useMemo(() => ({ lines: [], last: new Map(), next: 0 }), dependencies);
  const outcome = usePolled(async (signal) => {
    const result = await Promise.allSettled(pods.map(async ({ metadata: { namespace, name } }) => {
      const since = buffer.last.get(name);
      const query = new URLSearchParams({ container, previous, timestamps: true, tailLines: Math.ceil(MAX_LINES / pods.length), ...(since && { sinceTime: since }) });
      const text = await (await send(`/api/v1/namespaces/${namespace}/pods/${name}/log?${query}`, { signal, headers: { Accept: "*/*" } })).text();
      const lines = text.split("\n").filter(Boolean).map((line) => [line.slice(0, line.indexOf(" ")), line.slice(line.indexOf(" ") + 1)]);
      const fresh = lines.filter(([time]) => !since || time > since);
      if (fresh.length) buffer.last.set(name, fresh.at(-1)[0]);
      return fresh.map(([time, line]) => ({ id: buffer.next++, time, text: line.replace(COLOURS, ""), pod: name }));
    }));
    const fresh = result.flatMap((item) => item.value ?? []).sort((a, b) => (a.time < b.time ? -1 : 1));
    if (fresh.length) buffer.lines = [...buffer.lines, ...fresh].slice(-MAX_LINES);
    return { error: result.find((item) => item.reason)?.reason.message, podsRead: result.filter((item) => item.value).length };
  }, POLL_MS, dependencies);
  return { lines: buffer.lines, ...outcome };
}

const marked = (text, searchTerm) => {
  const at = searchTerm ? text.toLowerCase().indexOf(searchTerm) : -1;
  return at < 0 ? text : html`${text.slice(0, at)}<mark>${text.slice(at, at + searchTerm.length)}</mark>${text.slice(at + searchTerm.length)}`;
};

function save(pod, container, lines) {
  const text = lines.map((line) => `${line.time} ${line.text}\n`).join("");
  const anchor = Object.assign(document.createElement("a"), {
    href: URL.createObjectURL(new Blob([text], { type: "text/plain" })), download: `${pod.metadata.name}-${container}.log`,
  });
  anchor.click();
  URL.revokeObjectURL(anchor.href);
}

/** `labels` select the pods of a workload. */
export function WorkloadLogs({ namespace, labels }) {
  const pods = useObjects(`${pathOf(kindOf("pods"), namespace)}?labelSelector=${encodeURIComponent(labels)}`);
  return pods.items.length ? html`<${Logs} pods=${pods.items} />` : html`<${Loaded} sources=${[pods]}><${Text} size="sm" c="dimmed">There are no pods.<//><//>`;
}

export function Logs({ pods }) {
  const [pod] = pods;
  const names = [...pod.spec.containers, ...(pod.spec.initContainers ?? [])].map((item) => item.name);
  const [container, setContainer] = useState(names[0]);
  const [previous, setPrevious] = useState(false);
  const [times, setTimes] = useState(false);
  const [wrapped, setWrapped] = useState(false);
  const [filter, setFilter] = useState("");
  const { lines, error, podsRead } = useLogs(pods, container, previous);
  const searchTerm = filter.toLowerCase();
  const shown = useMemo(() => (searchTerm ? lines.filter((line) => line.text.toLowerCase().includes(searchTerm)) : lines), [lines, lines.length, searchTerm]);
  const frame = useRef(null);
  const atEnd = useRef(true);
  useEffect(() => {
    if (atEnd.current && frame.current) frame.current.scrollTop = frame.current.scrollHeight;
  });
  const onScroll = ({ currentTarget: { scrollTop, clientHeight, scrollHeight } }) => (atEnd.current = scrollTop + clientHeight > scrollHeight - 30);
  const restarted = pods.some((pod) => pod.status.containerStatuses?.some((status) => status.name === container && status.restartCount > 0 && status.lastState?.terminated?.reason !== "ContainerStatusUnknown"));
  return html`
    <${Stack} gap="sm">
      <${Group} gap="md">
        <${Select} aria-label="Container" data=${names} value=${container} onChange=${setContainer} allowDeselect=${false} w=${200} />
        <${TextInput} aria-label="Find in logs" placeholder="Find…" value=${filter} leftSection=${html`<${IconSearch} size=${16} />`}
          onChange=${(event) => setFilter(event.currentTarget.value)} />
        <${Checkbox} label="Times" checked=${times} onChange=${(event) => setTimes(event.currentTarget.checked)} />
        <${Checkbox} label="Wrap" checked=${wrapped} onChange=${(event) => setWrapped(event.currentTarget.checked)} />
        ${restarted && html`<${Checkbox} label="Before the last restart" checked=${previous} onChange=${(event) => setPrevious(event.currentTarget.checked)} />`}
        <${Tooltip} label="Download"><${ActionIcon} variant="default" size="lg" ml="auto" aria-label="Download" onClick=${() => save(pod, container, lines)}>
          <${IconDownload} size=${18} /><//><//>
      <//>
      ${error && html`<${Alert} color="red" role="alert">${error}<//>`}
      <div className=${`logs${wrapped ? " wrapped" : ""}`} ref=${frame} onScroll=${onScroll} tabIndex=${0} role="log" aria-label="Logs"
        style=${{ height: "calc(100vh - 330px)", minHeight: 240 }}>
        ${shown.map((line) => html`<div key=${line.id}>${times && html`<span className="time">${line.time.slice(0, 23)} </span>`}${pods.length > 1 && html`<span className="time">${line.pod.split("-").at(-1)} </span>`}${marked(line.text, searchTerm)}</div>`)}
      </div>
      ${podsRead === undefined && html`<${Text} size="xs" c="dimmed">Loading…<//>`}
      ${podsRead > 0 && html`<${Text} size="xs" c="dimmed" aria-live="polite">${searchTerm ? `${shown.length} of ` : ""}${lines.length} lines${pods.length > 1 ? ` of ${podsRead} pods` : ""}<//>`}
    <//>
  `;
}
