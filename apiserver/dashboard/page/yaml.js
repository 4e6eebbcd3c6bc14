// An object as YAML. Secrets stay masked until somebody wants to see them.
import { Button, Group, Loader, Stack, Switch, useComputedColorScheme, useEffect, useRef, useState } from "./libraries/core.js";
import { html } from "./html.js";

/** Loads the editor when it is first needed. */
export function useEditor() {
  const [editor, setEditor] = useState(null);
  useEffect(() => void import("./libraries/editor.js").then(setEditor), []);
  return editor;
}

// Kubernetes reads YAML 1.1, the library 1.2. In 1.1, `<<` merges, `yes` is no text, and a mode such as 0644 is octal.
const OCTAL = { tag: "tag:yaml.org,2002:int", default: true, test: /^[-+]?0[0-7]+$/, resolve: (text) => parseInt(text, 8) };
export const READING = { merge: true, intAsBigInt: true, customTags: (tags) => [OCTAL, ...tags] };
// The library loses spaces in a text that has nothing else, and in a quoted text that it spreads over several lines.
const BLANK = { tag: "tag:yaml.org,2002:str", default: true, identify: (item) => typeof item === "string" && !item.trim(), stringify: ({ value }) => JSON.stringify(value) };
export const WRITING = { lineWidth: 0, compat: "yaml-1.1", doubleQuotedMinMultiLineLength: Infinity, customTags: (tags) => [BLANK, ...tags] };

/** Dark and light, from the library's colours. */
function editorTheme({ EditorView, HighlightStyle, syntaxHighlighting, tags }, dark) {
  const colour = (name) => `var(--mantine-color-${name}-${dark ? 4 : 8})`;
  const theme = EditorView.theme({
    "&": { backgroundColor: "var(--mantine-color-body)", color: "var(--mantine-color-text)" },
    ".cm-gutters": { backgroundColor: "var(--mantine-color-default-hover)", color: "var(--mantine-color-dimmed)", border: "none" },
    ".cm-activeLine, .cm-activeLineGutter": { backgroundColor: "var(--mantine-color-default-hover)" },
  }, { dark });
  const highlighting = HighlightStyle.define([
    { tag: [tags.definition(tags.propertyName), tags.propertyName], color: colour("blue") },
    { tag: [tags.string, tags.content], color: colour("teal") },
    { tag: [tags.number, tags.bool, tags.null, tags.keyword], color: colour("orange") },
    { tag: tags.comment, color: "var(--mantine-color-dimmed)" },
  ]);
  return [theme, syntaxHighlighting(highlighting)];
}

/** `text` is the initial text; `onChange` is called for every edit. With `before`, differences from that text are marked. */
export function Editor({ library, text, before, onChange, height = "calc(100vh - 290px)" }) {
  const element = useRef(null);
  const dark = useComputedColorScheme("light") === "dark";
  const latest = useRef(text);
  useEffect(() => {
    const { EditorState, EditorView, basicSetup, keymap, indentWithTab, unifiedMergeView, yaml } = library;
    const extensions = [
      basicSetup, yaml(), editorTheme(library, dark), keymap.of([indentWithTab]),
      EditorView.contentAttributes.of({ "aria-label": "YAML" }),
      EditorView.theme({ "&": { height }, ".cm-scroller": { overflow: "auto" } }),
      EditorView.updateListener.of((update) => {
        if (update.docChanged) onChange?.((latest.current = update.state.doc.toString()));
      }),
      ...(onChange ? [] : [EditorState.readOnly.of(true)]),
      ...(before === undefined ? [] : [unifiedMergeView({ original: before, mergeControls: false, collapseUnchanged: { margin: 3 } })]),
    ];
    const view = new EditorView({ doc: latest.current, extensions, parent: element.current });
    return () => view.destroy();
  }, [dark, before]);
  return html`<div className="editor" ref=${element}></div>`;
}

const MASK = "••••••••";
const LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"; // has the values, too
const masked = (data, names = Object.keys(data)) =>
  Object.fromEntries(Object.entries(data).map(([name, value]) => [name, names.includes(name) ? MASK : value]));

/** The object without fields that only the server needs; Secrets are masked. */
export function displayObject(kind, object, { fields = false, secrets = false } = {}) {
  const { managedFields, generation, ...metadata } = object.metadata;
  const shown = { apiVersion: kind.group ? `${kind.group}/${kind.version}` : kind.version, kind: kind.kind, ...object, metadata };
  if (fields) shown.metadata = object.metadata;
  if (kind.id !== "secrets" || secrets) return shown;
  if (object.data) shown.data = masked(object.data);
  const { annotations } = shown.metadata;
  if (annotations) shown.metadata = { ...shown.metadata, annotations: masked(annotations, [LAST_APPLIED]) };
  return shown;
}

/** `children` are shown beside the switches. */
export function YamlView({ kind, object, children }) {
  const library = useEditor();
  const [fields, setFields] = useState(false);
  const [secrets, setSecrets] = useState(false);
  if (!library) return html`<${Loader} size="sm" />`;
  const text = library.stringify(displayObject(kind, object, { fields, secrets }), WRITING);
  return html`
    <${Stack} gap="sm">
      <${Group}>
        <${Switch} label="Managed fields" checked=${fields} onChange=${(event) => setFields(event.currentTarget.checked)} />
        ${kind.id === "secrets" && html`<${Button} variant="default" size="xs" onClick=${() => setSecrets(!secrets)}>${secrets ? "Mask" : "Show"} values<//>`}
        ${children}
      <//>
      <${Editor} key=${text} library=${library} text=${text} />
    <//>
  `;
}
