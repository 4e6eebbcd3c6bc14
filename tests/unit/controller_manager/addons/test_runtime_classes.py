"""RuntimeClasses and Node labels follow the handlers that nodes report, and an owner's classes stay theirs."""

from contracts.runtime_handlers import LABEL_PREFIX
from controller_manager.addons.node_requests import NODES
from controller_manager.addons.runtime_classes import RUNTIME_CLASSES, RuntimeClassController
from tests.unit.controller_manager.harness import ControllerHarness

CRUN, NVIDIA = LABEL_PREFIX + "crun", LABEL_PREFIX + "nvidia"


class Cluster(ControllerHarness):
    def __init__(self) -> None:
        super().__init__()
        self.controller = RuntimeClassController(self.caches.informers)
        self.keys: list[str] = []
        self.controller.watch(self.keys.append)

    def report(self, name: str, *handlers: str) -> dict[str, str]:
        """Sets a node's handlers, reconciles what that enqueues, and returns its labels."""
        metadata = self.objects.get((NODES, name), {}).get("metadata", {"name": name})
        self.put(NODES, {"metadata": metadata, "status": {"runtimeHandlers": [{"name": item} for item in handlers]}})
        while self.keys:
            self.step(self.keys.pop())
        return self.objects[NODES, name]["metadata"].get("labels", {})


def test_a_class_selects_the_nodes_that_have_its_handler() -> None:
    cluster = Cluster()
    assert cluster.report("a", "", "runc", "kata") == {}
    assert not cluster.all(RUNTIME_CLASSES)
    assert cluster.report("b", "runc", "nvidia") == {NVIDIA: "true"}
    (runtime_class,) = cluster.all(RUNTIME_CLASSES).values()
    assert (runtime_class["metadata"]["name"], runtime_class["handler"]) == ("nvidia", "nvidia")
    assert runtime_class["scheduling"] == {"nodeSelector": {NVIDIA: "true"}}
    assert cluster.report("b") == {NVIDIA: "true"}, "a runtime that reports nothing has lost nothing"
    assert cluster.report("b", "runc", "crun") == {CRUN: "true"}
    assert set(cluster.all(RUNTIME_CLASSES)) == {"crun", "nvidia"}, "running pods still need their class"


def test_the_owners_class_and_deletion_are_respected() -> None:
    cluster = Cluster()
    own = cluster.put(RUNTIME_CLASSES, {"metadata": {"name": "nvidia"}, "handler": "mine"})
    cluster.report("a", "nvidia", "crun")
    cluster.drop(RUNTIME_CLASSES, "crun")
    cluster.report("a", "crun")
    assert cluster.all(RUNTIME_CLASSES) == {"nvidia": own}


def test_a_denied_class_is_tried_again_and_blocks_no_other() -> None:
    cluster = Cluster()
    cluster.refused = "crun"
    assert cluster.report("a", "crun", "nvidia") == {NVIDIA: "true"}
    cluster.refused = ""
    cluster.step("a")
    assert set(cluster.all(RUNTIME_CLASSES)) == {"crun", "nvidia"}
