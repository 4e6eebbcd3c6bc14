"""Labels the nodes that have crun or NVIDIA's runtime, and offers RuntimeClasses that schedule pods there.

A class is created only when a node gains its handler, and never changed or deleted. So an owner's class of the same
name stays as it is, and a class that they delete stays deleted until the next node gains the handler.

Upstream has no such controller; k3s installs fixed classes without node selectors.
"""

from collections.abc import Callable

from apimachinery import Obj
from contracts.runtime_handlers import BINARIES, LABEL_PREFIX
from controller_manager.addons.node_requests import NODES
from controller_manager.views import Node
from kubeclient.controller_runner import Controller
from kubeclient.informer import InformerFactory
from kubeclient.reconcile_plan import EMPTY_PLAN, Action, Create, Patch, Plan
from kubeclient.rest import MERGE_PATCH

RUNTIME_CLASSES = "/apis/node.k8s.io/v1/runtimeclasses"


class RuntimeClassController(Controller):
    name = "runtime-class-controller"

    def __init__(self, informers: InformerFactory) -> None:
        self._nodes = informers.informer_for(NODES, Node)

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._nodes.add_key_handler(enqueue, lambda node: [node.metadata.name] if _label_changes(node) else [])

    def reconcile(self, key: str, now: float) -> Plan:
        node = self._nodes.get(key)
        if node is None:
            return EMPTY_PLAN
        per_handler = []
        for handler, value in _label_changes(node).items():
            metadata = {"uid": node.metadata.uid, "labels": {LABEL_PREFIX + handler: value}}
            batches: list[list[Action]] = [[Patch(node.metadata.path(NODES), {"metadata": metadata}, MERGE_PATCH)]]
            if value is not None:  # the label comes last, since it records that the class was offered
                batches.insert(0, [Create(RUNTIME_CLASSES, _runtime_class(handler), ignore_exists=True)])
            per_handler.append(batches)
        return Plan(independent=per_handler)


def _label_changes(node: Node) -> dict[str, str | None]:
    """Returns the new label values by handler; None removes a label.

    Other handlers get no class, so that a node cannot create one that Pod Security exempts by its name.
    """
    reported = {handler.name for handler in node.status.runtimeHandlers}
    if not reported:  # containerd 1 reports none, so the labels of its nodes are the owner's
        return {}
    changes = {}
    for handler in BINARIES:
        value = "true" if handler in reported else None
        if node.metadata.labels.get(LABEL_PREFIX + handler) != value:
            changes[handler] = value
    return changes


def _runtime_class(handler: str) -> Obj:
    return {
        "metadata": {"name": handler, "labels": {"app.kubernetes.io/managed-by": "skiff"}},
        "handler": handler,
        "scheduling": {"nodeSelector": {LABEL_PREFIX + handler: "true"}},
    }
