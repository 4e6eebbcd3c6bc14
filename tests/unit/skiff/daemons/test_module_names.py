"""A node whose code was replaced in place still starts its programs. Entries are only added to STARTED."""

import runpy
from importlib.util import find_spec
from unittest.mock import Mock

import pytest

from skiff.node.config import component_processes
from skiff.node.supervisor import launch, operation_watch

#: The modules that running nodes of the supported versions start, and the program that each must run.
STARTED = {
    "skiff.storage.agent": "skiff.daemons.agent",
    "skiff.storage.agent.block_stream": "skiff.volumes.agent.block_stream",
    "skiff.storage.agent.maintenance_job": "skiff.daemons.maintenance_job",
    "skiff.storage.coordinator": "skiff.daemons.coordinator",
    "skiff.maintenance.coordinator": "skiff.daemons.maintenance_coordinator",
    "skiff.sized_volumes": "skiff.daemons.csi_driver",
    "skiff.node.health.volume_usage": "skiff.daemons.volume_usage",
}


@pytest.mark.parametrize(("name", "program"), STARTED.items())
def test_the_names_of_earlier_versions_run_their_programs(
    name: str, program: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    # By path, since `run_module` cannot use the loader with which pytest rewrites the modules of its plugins.
    spec = find_spec(name)
    if spec and spec.submodule_search_locations:
        spec = find_spec(f"{name}.__main__")
    assert spec
    assert spec.origin
    monkeypatch.setattr(runpy, "run_module", started := Mock())
    runpy.run_path(spec.origin, run_name="__main__")
    started.assert_called_once_with(program, run_name="__main__")
    assert find_spec(program)


def test_this_version_starts_names_that_the_previous_one_has() -> None:
    layout = Mock(state="/state")
    commands = component_processes.storage_agent_command(layout), launch.volume_usage_command(layout)
    names = {command[command.index("-m") + 1] for command in commands}
    assert names | set(operation_watch.COORDINATORS.values()) <= STARTED.keys()
