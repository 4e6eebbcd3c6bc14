// Maps the apiserver's clients (user and program) to the services of a cluster, with the source file of each.

const CONTROLLERS = {
  "deployment-controller": ["keeps a ReplicaSet for each version of a Deployment", "controller_manager/deployment/rollout.py"],
  "replicaset-controller": ["creates the pods that are missing and deletes those that are too many", "controller_manager/replicaset/controller.py"],
  "statefulset-controller": ["creates numbered pods, one after the other", "controller_manager/statefulset/controller.py"],
  "daemonset-controller": ["creates one pod for each node", "controller_manager/daemonset/controller.py"],
  "job-controller": ["runs pods until enough of them have succeeded", "controller_manager/job/controller.py"],
  "cronjob-controller": ["creates Jobs at their times", "controller_manager/cronjob/controller.py"],
  "endpointslice-controller": ["lists the addresses behind each Service", "controller_manager/endpointslice/backend_pods.py"],
  "endpoint-controller": ["lists the same addresses in the older form", "controller_manager/endpointslice/endpoints.py"],
  "node-controller": ["notices nodes that are gone", "controller_manager/node/lifecycle.py"],
  "generic-garbage-collector": ["deletes what belonged to deleted objects", "controller_manager/garbage_collector/controller.py"],
  "namespace-controller": ["empties namespaces that are being deleted", "controller_manager/namespace/controller.py"],
  "horizontal-pod-autoscaler": ["changes the number of pods with their load", "controller_manager/horizontalpodautoscaler/controller.py"],
  "persistent-volume-binder": ["finds a volume for each claim", "controller_manager/volumes/claims.py"],
};
const MANAGER = {
  id: "controllers", place: "control", title: "controller manager", file: "controller_manager/catalog.py",
  words: "Some forty loops. Each watches some kinds of objects, and writes when they are not as they should be.",
};
const SCHEDULER = {
  id: "scheduler", place: "control", title: "scheduler", file: "scheduler/framework/cycle.py",
  words: "Takes each new pod, chooses a node for it, and writes the node's name into the pod.",
};
const AGENTS = {
  "kube-proxy": ["proxy", "kube_proxy/rules/ruleset.py", "Turns Services into rules of the kernel, which send packets to the pods."],
  "skiff-cluster-dns": ["DNS", "cluster_dns/zone.py", "Answers pods that ask for the address of a Service by its name."],
};
const KUBELET = ["kubelet", "kubelet/sync/plan.py", "Watches the pods of its node, starts and stops their containers, and reports how they are."];

const onNode = (node, [title, file, words]) =>
  ({ id: `${title} ${node}`, place: "nodes", node, title, file, words, label: `${title} on ${node}` });

/** `place` is tools, control or nodes; `label` is the service's name within a sentence. */
export function serviceOf(user, program) {
  const [, account] = /^system:serviceaccount:kube-system:(.+)$/.exec(user) ?? [];
  if (user === "system:kube-scheduler") return { ...SCHEDULER, label: "scheduler" };
  if (user === "system:kube-controller-manager") return { ...MANAGER, label: "controller manager" };
  if (account && program.endsWith("kube-controller-manager")) return { ...MANAGER, label: account, part: account };
  if (user === "system:simcluster") return onNode("played nodes", ["players", "simcluster/fake_nodes.py", "Play all nodes: pods run and are ready, without containers."]);
  if (user.startsWith("system:node:")) return onNode(user.slice(12), KUBELET);
  if (user.startsWith("system:node-agent:")) return onNode(user.slice(18), AGENTS[program] ?? [program, "", ""]);
  const title = /^Mozilla/.test(program) ? "this dashboard" : program || "a program";
  return { id: `${title} ${user}`, place: "tools", title, label: title, user, file: "", words: `Acts as ${user}.` };
}

export const controllerOf = (name) => CONTROLLERS[name] ?? ["", "controller_manager/catalog.py"];

const VERBS = {
  get: "reads", list: "lists", watch: "starts to watch", create: "creates", update: "updates", patch: "changes",
  delete: "deletes", deletecollection: "deletes all", post: "asks", put: "writes",
};
const SUBRESOURCES = {
  "pods/binding": "gives a pod its node", "pods/status": "reports how a pod is", "nodes/status": "reports how the node is",
  "serviceaccounts/token": "gets a token for a pod", "pods/exec": "runs a command in a pod", "pods/log": "reads logs",
};

/** A request in words: "creates pods", "gives a pod its node". */
export function deed(verb, about) {
  const known = !["get", "list", "watch"].includes(verb) || /exec|log/.test(about) ? SUBRESOURCES[about] : null;
  if (known) return known;
  const [resource, part] = about.startsWith("/") ? [about] : about.split("/");
  const plural = resource.split(".")[0];
  return `${VERBS[verb] ?? verb} ${part ? `the ${part} of ` : ""}${plural}`;
}
