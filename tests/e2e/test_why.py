"""`skiffctl why` on applications with real containers: `make test SUITE=why`.

Each file in why/ is one case, and runs in a namespace that is named after it. Its first YAML document has:

    target:    the arguments of `skiffctl why`; "" for the whole namespace
    expect:    a regular expression that the first line must contain
    exitCode:  by default 1
    absent:    text that must not occur anywhere in the output (optional)
    then:      kubectl command lines to run after the manifest is applied (optional)

The other documents are the manifest. Cluster-scoped objects must not affect other cases.
"""

import logging
import re
import shlex
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from tests.e2e.cluster import Cluster, Kubectl, kubectls
from tests.support.waiting import TIMEOUT_FACTOR

pytestmark = pytest.mark.opt_in
log = logging.getLogger(__name__)
CASES = sorted(Path(__file__).with_name("why").glob("*.yaml"))
#: This many cases are started in advance, since most need some seconds to fail.
LOOKAHEAD = 5
SETTLE_SECONDS = 25


@pytest.fixture(scope="module")
def applied() -> set[Path]:
    return set()


@pytest.fixture(params=CASES, ids=lambda path: path.stem)
def case(request: pytest.FixtureRequest, cluster: Cluster, applied: set[Path]) -> Iterator[Path]:
    kubectl = Kubectl(cluster, kubectls()[-1])
    selected = [item.callspec.params["case"] for item in request.session.items if item.path == request.path]  # type: ignore[attr-defined]
    for path in selected[selected.index(request.param) :][:LOOKAHEAD]:
        if path not in applied:
            applied.add(path)
            namespace = f"apiVersion: v1\nkind: Namespace\nmetadata: {{name: {path.stem}}}"
            kubectl("apply", "-f-", input=namespace)
            kubectl("apply", "-n", path.stem, "-f-", input=path.read_text().partition("\n---\n")[2])
    yield request.param
    kubectl("delete", "namespace", request.param.stem, "--wait=false")


def test_first_line(case: Path, cluster: Cluster, newest: Kubectl) -> None:
    header = next(yaml.safe_load_all(case.read_text()))
    for line in header.get("then", ()):
        newest("-n", case.stem, *shlex.split(line))
    command = [sys.executable, "-m", "skiff.ctl", "-n", case.stem, "why", *header["target"].split()]
    deadline = time.monotonic() + SETTLE_SECONDS * TIMEOUT_FACTOR
    while True:
        result = cluster.run(*command, check=False)
        output = result.stdout + result.stderr
        log.info("%s: %s", case.stem, output)
        for text in ("internal error", "\x1b", *header.get("absent", ())):
            assert text not in output
        if re.search(header["expect"], output.partition("\n")[0]):
            break
        assert time.monotonic() < deadline, output
        time.sleep(4)
    assert result.returncode == header.get("exitCode", 1), output
