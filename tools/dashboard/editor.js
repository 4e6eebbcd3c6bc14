// For YAML: an editor, a view of two texts side by side, reading and writing.
export { EditorView, basicSetup } from "codemirror";
export { Compartment, EditorState } from "@codemirror/state";
export { keymap } from "@codemirror/view";
export { indentWithTab } from "@codemirror/commands";
export { HighlightStyle, syntaxHighlighting } from "@codemirror/language";
export { yaml } from "@codemirror/lang-yaml";
export { unifiedMergeView } from "@codemirror/merge";
export { tags } from "@lezer/highlight";
export { parseAllDocuments, stringify } from "yaml";
