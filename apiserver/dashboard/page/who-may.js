// Finds who may do something, and by which binding: the reverse of an RBAC check.
import {
  Alert, Anchor, Badge, Card, Group, Select, Stack, Table, Text, TextInput, Title, useMemo, useState,
} from "./libraries/core.js";
import { html } from "./html.js";
import { allKinds, kindOf, placeOf } from "./kinds.js";
import { useObjects } from "./live.js";
import { link } from "./route.js";

const RBAC = "/apis/rbac.authorization.k8s.io/v1";
const VERBS = ["get", "list", "watch", "create", "update", "patch", "delete", "deletecollection", "impersonate", "bind", "escalate"];

/** Whether a rule allows it, by the same rules as the apiserver. `resource` may have a subresource: pods/exec. */
export function allows(rule, { verb, group, resource, name }) {
  const has = (list, ...words) => Boolean(list?.some((one) => words.includes(one)));
  const [, sub] = resource.split("/");
  return (
    has(rule.verbs, "*", verb) && has(rule.apiGroups, "*", group) &&
    has(rule.resources, "*", resource, ...(sub ? [`*/${sub}`] : [])) &&
    (!rule.resourceNames?.length || (name !== "" && rule.resourceNames.includes(name)))
  );
}

/** The allowed subjects with their binding: [{subject, binding, role}]. A RoleBinding only counts in its namespace. */
export function granted(asked, { bindings, roles }) {
  const rulesOf = (binding) => roles.find((one) =>
    one.metadata.name === binding.roleRef.name &&
    (binding.roleRef.kind === "ClusterRole" ? !one.metadata.namespace : one.metadata.namespace === binding.metadata.namespace))?.rules ?? [];
  return bindings
    .filter((binding) => !binding.metadata.namespace || binding.metadata.namespace === asked.namespace)
    .filter((binding) => rulesOf(binding).some((rule) => allows(rule, asked)))
    .flatMap((binding) => (binding.subjects ?? []).map((subject) => ({ subject, binding })));
}

const Who = ({ subject, namespace }) => {
  const place = subject.namespace ?? namespace;
  return subject.kind === "ServiceAccount"
    ? html`<${Anchor} size="sm" href=${link(placeOf(kindOf("serviceaccounts"), place, subject.name))}>${subject.name}<//> <${Text} span size="xs" c="dimmed">in ${place}<//>`
    : subject.name;
};

export function WhoMay({ namespace }) {
  const [verb, setVerb] = useState("delete");
  const [id, setId] = useState("pods");
  const [name, setName] = useState("");
  const lists = ["clusterroles", "clusterrolebindings"].map((one) => useObjects(`${RBAC}/${one}`));
  const own = ["roles", "rolebindings"].map((one) => useObjects(namespace ? `${RBAC}/namespaces/${namespace}/${one}` : null));
  const [all, bound] = [0, 1].map((index) => [...lists[index].items, ...own[index].items]);
  const resources = useMemo(() => allKinds().flatMap((kind) => [kind.id, ...kind.subresources.map((sub) => `${kind.id}/${sub}`)]).sort(), []);
  const kind = allKinds().find((one) => id === one.id || one.subresources.some((sub) => id === `${one.id}/${sub}`));
  const resource = kind.group ? id.slice(kind.group.length + 1) : id;
  const isInside = kind.namespaced || (kind.id === "namespaces" && ["", namespace].includes(name)); // a namespace is in itself
  const found = granted({ verb, group: kind.group, resource, name, namespace: isInside ? namespace : "" }, { bindings: bound, roles: all });
  const error = [...lists, ...own].find((list) => list.error)?.error;
  return html`
    <${Stack} gap="sm">
      <${Title} order=${1} size="h3">Who may<//>
      <${Group} align="flex-end">
        <${Select} label="Verb" data=${VERBS} value=${verb} onChange=${setVerb} allowDeselect=${false} w=${160} />
        <${Select} label="Resource" data=${resources} value=${id} onChange=${setId} allowDeselect=${false} searchable limit=${200} w=${300} />
        <${TextInput} label="Name" placeholder="any" value=${name} onChange=${(event) => setName(event.currentTarget.value.trim())} w=${200} />
      <//>
      <${Text} size="sm" c="dimmed">${namespace ? `In the namespace ${namespace}.` : "In all namespaces. Choose one above to see also who may in that one only."}${" "}
        Members of system:masters may do everything. Nodes have rights of their own, which are no roles.<//>
      ${error
        ? html`<${Alert} color="red" role="alert">${error.message}<//>`
        : html`<${Card} withBorder p=${0}><${Table.ScrollContainer} minWidth=${480}><${Table}>
          <${Table.Thead}><${Table.Tr}><${Table.Th}>Who<//><${Table.Th}>Is a<//><${Table.Th}>By the binding<//><${Table.Th}>To the role<//><//><//>
          <${Table.Tbody}>${found.map(({ subject, binding }) => {
            const where = binding.metadata.namespace;
            const [bindings, roles] = [where ? "rolebindings" : "clusterrolebindings", `${binding.roleRef.kind.toLowerCase()}s`];
            const to = (plural, target) => link(placeOf(kindOf(`rbac.authorization.k8s.io/${plural}`), where, target));
            return html`<${Table.Tr} key=${[subject.kind, subject.namespace, subject.name, where, binding.metadata.name].join()}>
              <${Table.Td}><${Who} subject=${subject} namespace=${where} /><//>
              <${Table.Td}><${Badge} miw="max-content" variant="light" tt="none" fw=${500} color="gray">${subject.kind}<//><//>
              <${Table.Td}><${Anchor} size="sm" href=${to(bindings, binding.metadata.name)}>${binding.metadata.name}<//><//>
              <${Table.Td}><${Anchor} size="sm" href=${to(roles, binding.roleRef.name)}>${binding.roleRef.name}<//><//><//>`;
          })}<//><//><//>
          ${!found.length && html`<${Text} c="dimmed" p="lg" ta="center">Nobody, by roles.<//>`}<//>`}
    <//>
  `;
}
