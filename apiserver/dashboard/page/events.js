import { Anchor, Badge, Card, Group, Stack, Switch, Table, Text, Title, useMemo, useState } from "./libraries/core.js";
import { html } from "./html.js";
import { Loaded, isLoaded } from "./panel.js";
import { byKind, routeOf } from "./kinds.js";
import { ConnectionAlert } from "./list.js";
import { useNow, useObjects, useTable } from "./live.js";
import { link } from "./route.js";
import { age } from "./format.js";

const MAX_SHOWN = 300;
export const timeOf = (event) =>
  event.series?.lastObservedTime ?? event.lastTimestamp ?? event.eventTime ?? event.metadata.creationTimestamp;
const countOf = (event) => event.series?.count ?? event.count ?? 1;
export const newestFirst = (events) => [...events].sort((a, b) => (timeOf(a) < timeOf(b) ? 1 : -1));

/** The object that an event is about; a link if the cluster has its kind. `pods` is a table: a deleted pod has no page or log. */
export function Involved({ event, size, pods }) {
  const { kind, apiVersion = "v1", namespace, name } = event.involvedObject;
  if (kind === "Pod" && !pods.items.some(({ object: { metadata } }) => metadata.name === name && metadata.namespace === namespace))
    return `Pod ${name}${isLoaded(pods) ? " (deleted)" : ""}`;
  const known = byKind(apiVersion, kind);
  return known ? html`<${Anchor} size=${size} href=${link(routeOf(known, namespace, name))}>${kind} ${name}<//>` : `${kind} ${name}`;
}

/** `about` adds the object that each event is about. */
export function EventTable({ events, about = false, pods }) {
  const now = useNow();
  return html`
    <${Table.ScrollContainer} minWidth=${500}>
      <${Table} verticalSpacing=${7} highlightOnHover>
        <${Table.Thead}><${Table.Tr}>
          <${Table.Th} w=${70}>Age<//><${Table.Th} w=${150}>Reason<//>
          ${about && html`<${Table.Th} w="28%">Object<//>`}<${Table.Th}>Message<//>
        <//><//>
        <${Table.Tbody}>
          ${events.slice(0, MAX_SHOWN).map((event) => html`
            <${Table.Tr} key=${event.metadata.uid}>
              <${Table.Td} c="dimmed" title=${timeOf(event)}>${age(timeOf(event), now)}<//>
              <${Table.Td}><${Badge} tt="none" fw=${500} variant="light" color=${event.type === "Warning" ? "red" : "gray"}>${event.reason}<//><//>
              ${about && html`<${Table.Td}><${Text} size="sm" className="clip" maw=${320} title=${event.involvedObject.name}><${Involved} event=${event} size="sm" pods=${pods} /><//><//>`}
              <${Table.Td} style=${{ overflowWrap: "anywhere" }}>${event.message}${countOf(event) > 1 && html` <${Text} span size="xs" c="dimmed">× ${countOf(event)}<//>`}<//>
            <//>`)}
        <//>
      <//>
    <//>
  `;
}

export function EventsPage({ namespace }) {
  const list = useObjects(`/api/v1/${namespace ? `namespaces/${namespace}/` : ""}events`);
  const pods = useTable(`/api/v1/${namespace ? `namespaces/${namespace}/` : ""}pods`);
  const [onlyWarnings, setOnlyWarnings] = useState(false);
  const events = useMemo(
    () => newestFirst(list.items.filter((item) => !onlyWarnings || item.type === "Warning")), [list.items, onlyWarnings]);
  return html`
    <${Stack} gap="sm">
      <${Group} justify="space-between"><${Title} order=${1} size="h3">Events<//>
        <${Switch} label="Warnings only" checked=${onlyWarnings} onChange=${(event) => setOnlyWarnings(event.currentTarget.checked)} /><//>
      <${ConnectionAlert} list=${list} />
      ${events.length > MAX_SHOWN && html`<${Text} size="sm" c="dimmed">The newest ${MAX_SHOWN} of ${events.length}.<//>`}
      <${Card} withBorder p=${0}>${events.length
        ? html`<${EventTable} events=${events} about pods=${pods} />`
        : html`<${Loaded} sources=${[list]} p="xl" ta="center"><${Text} c="dimmed" p="xl" ta="center">No ${onlyWarnings ? "warnings" : "events"} in the last hour.<//><//>`}<//>
    <//>
  `;
}
