"""On a control-plane node with 1 GB, pods cannot get the host's services killed. The tests run in order."""

import json
from collections.abc import Iterator
from typing import Any

import pytest

from apimachinery.quantity import Quantity
from cri_shim.images.builtin_images import TOOLBOX_IMAGE
from tests.e2e.backups import repository_flags, write_password
from tests.e2e.cluster import TRANSIENT_ERRORS
from tests.e2e.nodes import kubectl, skiff
from tests.support.hosts.guest import Guest, GuestSpec
from tests.support.hosts.network import single_guest
from tests.support.waiting import eventually

pytestmark = pytest.mark.timeout(1800)
HOST_WIDE_KILL = "Out of memory: Killed process"


@pytest.fixture(scope="module")
def node() -> Iterator[Guest]:
    with single_guest(GuestSpec(memory_mib=1024)) as guest:
        skiff(guest, "up")
        skiff(guest, "install")
        for name in ("first", "second"):
            create_pod(guest, name, uses=1)
            wait_for_memory(guest, name)
        yield guest


def get(node: Guest, *words: str) -> Any:
    return json.loads(kubectl(node, "get", *words, "-ojson"))


def create_pod(node: Guest, name: str, uses: int, limit: int = 0) -> None:
    """Creates a pod that holds `uses` MiB. It is Guaranteed with a limit, and otherwise BestEffort."""
    script = f"dd if=/dev/zero bs={uses}M count=1 | {{ head -c 1 >/dev/null; echo filled; sleep 9999; }}"
    resources = {"limits": {"cpu": "900m", "memory": f"{limit}Mi"}} if limit else {}
    container = {"name": "main", "image": TOOLBOX_IMAGE, "command": ["sh", "-c", script], "resources": resources}
    spec = {"containers": [container], "restartPolicy": "Never", "terminationGracePeriodSeconds": 1}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}
    kubectl(node, "create", "-f-", stdin=json.dumps(pod))


def wait_for_memory(node: Guest, pod: str) -> None:
    eventually(lambda: "filled" in kubectl(node, "logs", pod), pod, pause=2, retry_on=TRANSIENT_ERRORS)


def oom_events(node: Guest) -> list[Any]:
    return list(get(node, "events", "--field-selector=reason=SystemOOM,involvedObject.kind=Node")["items"])


def test_a_pod_that_the_host_cannot_hold_is_not_scheduled(node: Guest) -> None:
    create_pod(node, "large", uses=700, limit=800)
    conditions = eventually(lambda: get(node, "pod/large")["status"].get("conditions"), "the scheduler", pause=2)
    assert "Insufficient memory" in str(conditions)
    kubectl(node, "delete", "pod/large")


def test_a_pod_without_a_limit_harms_only_itself(node: Guest) -> None:
    create_pod(node, "greedy", uses=700)
    kubectl(node, "wait", "pod/greedy", "--for=jsonpath={.status.phase}=Failed", "--timeout=300s")
    assert HOST_WIDE_KILL not in node.console()
    assert not oom_events(node)
    assert [pod["status"]["phase"] for pod in get(node, "pods", "first", "second")["items"]] == ["Running"] * 2


def test_allocatable_memory_exists_during_a_health_check_and_a_backup(node: Guest) -> None:
    allocatable = Quantity.parse(get(node, "node", node.name)["status"]["allocatable"]["memory"]).value() >> 20
    create_pod(node, "fitting", uses=allocatable - 25, limit=allocatable)
    wait_for_memory(node, "fitting")
    print(f"allocatable: {allocatable} MiB\n{node.sh('free -m')}")
    node.skiff("status", "--timeout=300s", check=False)  # on a busy machine, some of its requests time out
    write_password(node)
    skiff(node, "backup", "create", *repository_flags(node, "/srv/repository"))
    fitting, *best_effort = (pod["status"] for pod in get(node, "pods", "fitting", "first", "second")["items"])
    kubectl(node, "delete", "pod/fitting")
    assert fitting["phase"] == "Running"
    assert HOST_WIDE_KILL not in node.console()
    # The node is full, and the backup takes it to about the eviction threshold.
    assert all(status["phase"] == "Running" or status.get("reason") == "Evicted" for status in best_effort)


def test_without_the_reservation_the_kernel_kills_and_the_owner_is_told(node: Guest) -> None:
    skiff(node, "up", "--reserved-memory=0")
    create_pod(node, "large", uses=700, limit=800)
    eventually(lambda: HOST_WIDE_KILL in node.console(), "a host-wide OOM kill", 300, pause=1)
    events = eventually(lambda: oom_events(node), "the Event", 300, pause=5, retry_on=TRANSIENT_ERRORS)
    print(*(event["message"] for event in events), sep="\n")
    kubectl(node, "delete", "pod/large")
    assert "the host ran out of memory" in skiff(node, "status", "--timeout=300s", code=1)
    eventually(lambda: "system-oom" in node.skiff("alerts", "list", check=False).stdout, "the problem", 300, pause=10)
