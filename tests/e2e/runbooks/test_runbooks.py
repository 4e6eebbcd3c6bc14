"""`make test SUITE=runbooks`: the commands of each runbook print what it shows, and resolve its scenario.

The tests share the cluster, and run in order.
"""

import contextlib
import subprocess
from collections.abc import Iterator

import pytest

from tests.e2e.cluster import ROOT
from tests.e2e.runbooks.scenarios import SCENARIOS
from tests.e2e.runbooks.site import RunbookCluster, running_site
from tests.support import console_sessions
from tests.support.console_sessions import ShownCommand
from tests.support.hosts.host import COMMAND_TIMEOUT
from tests.support.waiting import TIMEOUT_FACTOR, WaitTimeoutError, eventually

pytestmark = pytest.mark.timeout(1800)
#: A reader repeats these until they show the result. All other commands must work the first time.
REPEATED = "kubectl get ", "skiff status"


@pytest.fixture(scope="module")
def site() -> Iterator[RunbookCluster]:
    with running_site() as created:
        yield created


def run_command(site: RunbookCluster, command: ShownCommand, ids: dict[str, str]) -> list[str]:
    """Runs a command once, and returns how it differs from the page."""
    text = command.with_ids(ids)
    result = subprocess.run(
        site.login(command.host, f"exec 2>&1; {text}"),
        input=command.typed,
        capture_output=True,
        text=True,
        timeout=COMMAND_TIMEOUT * TIMEOUT_FACTOR,
        check=False,
    )
    output, code = result.stdout + result.stderr, result.returncode
    disconnected = f"Connection to {command.host} closed."  # as ssh prints it
    if code and command.host not in site.hosts and disconnected in command.output:
        output, code = output + disconnected, 0
        eventually(lambda: command.host in site.hosts, "its boot", pause=1)
    print(f"root@{command.host}:~# {text}\n{output}", flush=True)
    differences = [f"`{text}` did not print: {line}" for line in command.missing_lines(output, ids)]
    return [*differences, f"`{text}` exited with {code}"] if code else differences


def follow(site: RunbookCluster, command: ShownCommand, ids: dict[str, str]) -> list[str]:
    if command.text.startswith(REPEATED):
        with contextlib.suppress(WaitTimeoutError):
            return eventually(lambda: run_command(site, command, ids), seconds=180, pause=3, accept=lambda d: not d)
    return run_command(site, command, ids)


@pytest.mark.parametrize("scenario", SCENARIOS)
def test_runbook(site: RunbookCluster, scenario: str) -> None:
    task = SCENARIOS[scenario](site)
    ids: dict[str, str] = {}
    differences = []
    for command in console_sessions.parse((ROOT / "docs" / f"runbook-{scenario}.md").read_text()):
        differences += follow(site, command, ids)
    task.check(site)
    assert not differences, "\n".join(differences)
