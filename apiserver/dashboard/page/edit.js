// Changing and creating objects as YAML. A dry run first shows what would change; only then are they written.
import {
  Alert, Anchor, Badge, Button, Card, Group, IconCheck, IconPencil, Loader, Stack, Text, Title, notifications, useState,
} from "./libraries/core.js";
import { get, write } from "./api.js";
import { useRights } from "./actions.js";
import { html } from "./html.js";
import { byKind, discover, pathOf, placeOf } from "./kinds.js";
import { link, useRoute } from "./route.js";
import { Editor, READING, WRITING, YamlView, plain, useEditor } from "./yaml.js";

const STRICT = "fieldValidation=Strict&fieldManager=dashboard";

/** The objects in a text. Raises Error that says where the YAML is wrong, or which document is not an object. */
export function read(library, text) {
  const objects = [];
  for (const [index, one] of library.parseAllDocuments(text, READING).entries()) {
    if (one.errors.length) throw new Error(one.errors[0].message);
    const object = one.toJS();
    if (object === null) continue;
    if (!object?.apiVersion || !object.kind) throw new Error(`Document ${index + 1} needs apiVersion and kind.`);
    objects.push(...(object.kind === "List" ? object.items : [object]));
  }
  if (!objects.length) throw new Error("There is no object in it.");
  return objects;
}

const Problem = ({ error }) =>
  error && html`<${Alert} color="red" role="alert" title="The server does not take it" style=${{ whiteSpace: "pre-wrap" }}>${error.message}<//>`;

function Change({ kind, object, library, onDone }) {
  // The text stays when the object changes in the cluster; the server then refuses to store the text.
  const [{ before, path }] = useState(() => ({
    before: library.stringify(plain(kind, object, { secrets: true }), WRITING),
    path: pathOf(kind, object.metadata.namespace, object.metadata.name),
  }));
  const [text, setText] = useState(before);
  const [after, setAfter] = useState("");
  const [error, setError] = useState(null);
  const [busy, setBusy] = useState(false);
  const put = async (isTrial) => {
    setBusy(true);
    setError(null);
    try {
      const [sent] = read(library, text);
      const answer = await write("PUT", `${path}?${STRICT}${isTrial ? "&dryRun=All" : ""}`, sent);
      if (isTrial) return setAfter(library.stringify(plain(kind, answer, { secrets: true }), WRITING));
      notifications.show({ color: "teal", message: `${kind.kind} ${object.metadata.name} is changed.` });
      onDone();
    } catch (problem) {
      setAfter("");
      setError(problem);
    } finally {
      setBusy(false);
    }
  };
  return html`
    <${Stack} gap="sm">
      <${Group} justify="space-between">
        <${Text} size="sm" c="dimmed">${after ? "This is what the server would make of it. Nothing is changed yet." : "Edit, then look at what the server makes of it."}<//>
        <${Group} gap="xs">
          <${Button} variant="default" onClick=${after ? () => setAfter("") : onDone}>${after ? "Go on editing" : "Cancel"}<//>
          ${after
            ? html`<${Button} loading=${busy} disabled=${after === before} leftSection=${html`<${IconCheck} size=${16} />`} onClick=${() => put(false)}>Save<//>`
            : html`<${Button} loading=${busy} disabled=${text === before} onClick=${() => put(true)}>Review<//>`}
        <//>
      <//>
      <${Problem} error=${error} />
      ${after === before && html`<${Alert} color="yellow">Nothing would change.<//>`}
      ${after
        ? html`<${Editor} key="review" library=${library} text=${after} before=${before} />`
        : html`<${Editor} key="edit" library=${library} text=${text} onChange=${setText} />`}
    <//>
  `;
}

export function YamlTab({ kind, object }) {
  const library = useEditor();
  const [editing, setEditing] = useState(false);
  const rights = useRights(kind, object, { update: ["update", ""] });
  if (editing && library) return html`<${Change} kind=${kind} object=${object} library=${library} onDone=${() => setEditing(false)} />`;
  const edit = html`<${Button} ml="auto" variant="default" leftSection=${html`<${IconPencil} size=${16} />`} onClick=${() => setEditing(true)}>Edit<//>`;
  return html`<${YamlView} kind=${kind} object=${object}>${rights.update && edit}<//>`;
}

const EXAMPLE = (namespace) => `apiVersion: apps/v1
kind: Deployment
metadata:
  name: hello
  namespace: ${namespace}
spec:
  replicas: 2
  selector:
    matchLabels: {app: hello}
  template:
    metadata:
      labels: {app: hello}
    spec:
      containers:
        - name: hello
          image: nginx
          ports:
            - containerPort: 80
`;

/** Creates or changes each object like `kubectl apply --server-side`. Raises Error for kinds that the cluster lacks. */
async function apply(objects, namespace, isTrial) {
  const results = [];
  for (const object of objects) {
    const find = () => byKind(object.apiVersion, object.kind);
    const kind = find() ?? (await discover().then(find)); // it may be newer than the page
    if (!kind) throw new Error(`The cluster has no ${object.kind} of ${object.apiVersion}.`);
    if (!object.metadata?.name) throw new Error(`A ${object.kind} has no metadata.name.`);
    const place = kind.namespaced ? object.metadata.namespace ?? namespace : "";
    const path = pathOf({ ...kind, version: object.apiVersion.split("/").at(-1) }, place, object.metadata.name);
    const exists = await get(path).then(() => true, (error) => {
      if (error.status !== 404) throw error;
      return false;
    });
    await write("PATCH", `${path}?${STRICT}${isTrial ? "&dryRun=All" : ""}`, object, "application/apply-patch+yaml");
    results.push({ kind, name: object.metadata.name, namespace: place, exists });
  }
  return results;
}

export function CreatePage({ namespace }) {
  const library = useEditor();
  const [text, setText] = useState(() => EXAMPLE(namespace || "default"));
  const [state, setState] = useState({});
  const isPast = Boolean(useRoute().query.at);
  if (!library) return html`<${Loader} />`;
  const run = async (isTrial) => {
    setState({ ...state, busy: true, error: null });
    try {
      const results = await apply(read(library, text), namespace || "default", isTrial);
      setState({ results, isTrial });
    } catch (error) {
      setState({ error });
    }
  };
  const { results, isTrial, error, busy } = state;
  return html`
    <${Stack} gap="sm">
      <${Group} justify="space-between"><${Title} order=${1} size="h3">Create or change from YAML<//>
        <${Group} gap="xs"><${Button} variant="default" loading=${busy} disabled=${isPast} onClick=${() => run(true)}>Try<//>
          <${Button} loading=${busy} disabled=${isPast} onClick=${() => run(false)}>Apply<//><//><//>
      <${Problem} error=${error} />
      ${results && html`<${Card} withBorder role="status"><${Stack} gap="xs">${results.map((one) => html`
        <${Group} key=${one.kind.id + one.namespace + one.name} gap="xs">
          <${Badge} variant="light" tt="none" fw=${500} color=${isTrial ? "gray" : "teal"}>${isTrial ? "would be " : ""}${one.exists ? "changed" : "created"}<//>
          <${Text} size="sm">${one.kind.kind} ${isTrial && !one.exists ? one.name : html`<${Anchor} size="sm" href=${link(placeOf(one.kind, one.namespace, one.name))}>${one.name}<//>`}<//><//>`)}<//><//>`}
      <${Editor} library=${library} text=${text} onChange=${(changed) => (setText(changed), setState({}))} />
    <//>
  `;
}
