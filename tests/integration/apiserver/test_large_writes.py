"""The Python code that the event loop runs for a write does not grow with the object, so other clients are served."""

import asyncio
import json
import os
import subprocess
import sys
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest

from apimachinery import Obj
from apiserver.verbs.patch import APPLY, JSON_PATCH, MERGE, STRATEGIC
from kubeclient.rest import RestClient
from simcluster.control_plane import ControlPlane
from simcluster.memory_transport import IDLE_THRESHOLD_SECONDS, ForkableEventLoop
from tests.support.manual_clock import ManualClock
from tests.support.step_counter import lines_run

pytestmark = pytest.mark.slow
CRDS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
#: The CRDs have about 110 and 330 kB, as those of common operators.
FEWER_FIELDS, MORE_FIELDS = 2000, 6000


class StoppedClockLoop(ForkableEventLoop):
    """Short timers fire at once and the others never, so that a slow host runs no more lines than a fast one."""

    def time(self) -> float:
        return 0.0

    def call_at(self, when: float, callback: Any, *args: Any, **kwargs: Any) -> Any:  # type: ignore[override]
        return super().call_at(0.0 if when <= IDLE_THRESHOLD_SECONDS else when, callback, *args, **kwargs)


def make_writes(client: RestClient, group: str, field_count: int) -> dict[str, Callable[[], Awaitable[object]]]:
    """Returns each kind of write to a CRD and its custom resource, in the order in which they must run."""
    fields = [f"field{number:030}" for number in range(field_count)]
    name = f"things.{group}"
    path = f"{CRDS}/{name}"
    things = f"/apis/{group}/v1/things"
    manager = {"fieldManager": "test", "force": "true"}

    def crd(last_field: str) -> Obj:
        schema = {"type": "object", "properties": {field: {"type": "string"} for field in [*fields, last_field]}}
        version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}}
        names = {"plural": "things", "kind": "Thing"}
        return {
            "apiVersion": "apiextensions.k8s.io/v1",
            "kind": "CustomResourceDefinition",
            "metadata": {"name": name},
            "spec": {"group": group, "scope": "Cluster", "names": names, "versions": [version]},
        }

    async def replace() -> None:
        await client.replace(path, await client.get(path) | {"spec": bodies["replaced"]["spec"]})

    label = crd("") | {"metadata": {"name": name, "labels": {"a": "b"}}, "spec": {}}
    operation = {"op": "replace", "path": "/spec", "value": crd("json")["spec"]}
    thing = {"apiVersion": f"{group}/v1", "kind": "Thing", "metadata": {"name": "a"}} | dict.fromkeys(fields, "x")
    bodies = {step: crd(step) for step in ("created", "applied", "merged", "strategic", "replaced")}
    return {
        "create": lambda: client.create(CRDS, bodies["created"]),
        "apply": lambda: client.patch(path, bodies["applied"], APPLY, manager),
        "apply unchanged": lambda: client.patch(path, bodies["applied"], APPLY, manager),
        "apply a label": lambda: client.patch(path, label, APPLY, {"fieldManager": "other"}),
        "merge patch": lambda: client.patch(path, bodies["merged"], MERGE),
        "strategic patch": lambda: client.patch(path, bodies["strategic"], STRATEGIC),
        "JSON patch": lambda: client.patch(path, [operation], JSON_PATCH),
        "replace": replace,
        "dry-run create of a custom resource": lambda: client.create(things, thing, {"dryRun": "All"}),
    }


def count_extra_lines(directory: Path) -> dict[str, int]:
    """Returns, for each write, how many more lines the event loop's thread runs for the larger object."""
    loop = StoppedClockLoop()
    asyncio.set_event_loop(loop)
    plane = ControlPlane(directory, ManualClock())  # periodic tasks would add lines
    loop.run_until_complete(plane.start())

    async def settled(write: Callable[[], Awaitable[object]]) -> None:
        await write()
        await loop.wait_until_idle()

    def count(write: Callable[[], Awaitable[object]]) -> int:
        return lines_run(lambda: loop.run_until_complete(settled(write)))

    client = plane.client("system:simcluster")
    _warm_up, fewer, more = (
        {name: count(write) for name, write in make_writes(client, f"g{size}.example.com", size).items()}
        for size in (1, FEWER_FIELDS, MORE_FIELDS)
    )
    return {name: more[name] - fewer[name] for name in more}


def test_event_loop_does_not_walk_large_objects(tmp_path: Path) -> None:
    # A control plane changes process-wide state and cannot be stopped.
    command = [sys.executable, "-m", "tests.integration.apiserver.test_large_writes", str(tmp_path)]
    extra_lines = json.loads(subprocess.check_output(command, cwd=Path(__file__).parents[3]))
    assert extra_lines
    shortest_loop = 2 * (MORE_FIELDS - FEWER_FIELDS)
    assert {name: lines for name, lines in extra_lines.items() if lines >= shortest_loop} == {}


if __name__ == "__main__":
    os.write(1, json.dumps(count_extra_lines(Path(sys.argv[1]))).encode())
    os._exit(0)
