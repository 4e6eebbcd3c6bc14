"""Every command of kubectl that talks to a server: the sessions in `kubectl/`, with the kubectls of this machine.

By default each session runs with either the oldest or the newest kubectl. KUBECTLS=all runs each session with each
kubectl, and with those that KUBECTL_PROGRAMS names (paths, with colons between them): `make test SUITE=kubectls`.
What needs
containers (logs, exec, attach, port-forward, cp) is in tests/e2e.
"""

from __future__ import annotations

import itertools
import os
import re
import sys
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path
from threading import Lock

import httpx
import pytest

from tests.e2e.cluster import all_kubectls, kubectls, need
from tests.integration.apiserver.kubectl_sessions import Terminal, sessions
from tests.integration.components import ApiServer, launch, start_apiserver, start_store
from tests.integration.ports import free_port
from tests.support.waiting import eventually

pytestmark = pytest.mark.slow
#: Sessions at once; they mostly wait for kubectl to start.
PARALLEL_SESSIONS = 2


def programs() -> list[Path]:
    if os.environ.get("KUBECTLS") != "all":
        return kubectls()
    return [*all_kubectls(), *(Path(name) for name in os.environ.get("KUBECTL_PROGRAMS", "").split(":") if name)]


def session_cases() -> list[tuple[Path, Path]]:
    """Pairs each session with the kubectl that runs it."""
    every = list(itertools.product(sessions(), programs()))
    if os.environ.get("KUBECTLS") == "all" or len(every) == len(sessions()):
        return every
    return [play for index, play in enumerate(every) if (index + index // 2) % 2]


def name(play: tuple[Path, Path]) -> str:
    return f"{play[0].stem}-{play[1].name}"


PLAYS = session_cases()


@dataclass
class Stage:
    """An apiserver with controllers. The sessions run at the same time, each in its own namespace."""

    server: ApiServer
    directory: Path
    pool: ThreadPoolExecutor = field(default_factory=lambda: ThreadPoolExecutor(PARALLEL_SESSIONS))
    #: A session runs only once at a time, since some of its objects are cluster-wide.
    turns: dict[Path, Lock] = field(default_factory=lambda: {session: Lock() for session in sessions()})
    kubeconfig: Path = field(init=False)

    def __post_init__(self) -> None:
        self.kubeconfig = self.server.kubeconfig()  # only once: it writes a file that other sessions may be reading

    def begin(self, session: Path, program: Path) -> Future[None]:
        return self.pool.submit(self._play, session, program)

    def _play(self, session: Path, program: Path) -> None:
        with self.turns[session]:
            self._play_alone(session, program)

    def _play_alone(self, session: Path, program: Path) -> None:
        namespace = re.sub("[^a-z0-9]+", "-", f"{session.stem}-{program.name}")
        with self.server.http() as api:
            assert api.post("/api/v1/namespaces", json={"metadata": {"name": namespace}}).status_code == 201
            for created in ("configmaps/kube-root-ca.crt", "serviceaccounts/default"):
                wait_for(api, f"/api/v1/namespaces/{namespace}/{created}")
        Terminal.open(program, self.kubeconfig, namespace, self.directory / namespace).play(session)


def wait_for(api: httpx.Client, path: str) -> None:
    """Waits until the controllers have created the object."""
    eventually(lambda: api.get(path).status_code == 200, path)


@pytest.fixture(scope="module")
def stage(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stage]:
    directory = tmp_path_factory.mktemp("kubectl")
    with start_store(directory / "store") as store, start_apiserver(directory, store.url) as server:
        pki = server.certificates.directory
        argv = [
            *(sys.executable, "-m", "controller_manager", f"--kubeconfig={server.kubeconfig()}", "--controllers=*"),
            *("--bind-address=127.0.0.1", f"--secure-port={free_port()}", "--leader-elect=false"),
            *(f"--root-ca-file={pki / 'ca.crt'}", f"--service-account-private-key-file={pki / 'sa.key'}"),
            *(f"--cluster-signing-cert-file={pki / 'ca.crt'}", f"--cluster-signing-key-file={pki / 'ca.key'}"),
        ]
        with launch("controllers", argv, directory):
            yield Stage(server, directory)


@pytest.fixture(scope="module")
def session_results(stage: Stage, request: pytest.FixtureRequest) -> Iterator[dict[tuple[Path, Path], Future[None]]]:
    """Starts all sessions that pytest has selected at the same time."""
    names = {item.name for item in request.session.items}
    chosen = [play for play in PLAYS if f"test_a_session[{name(play)}]" in names]
    with stage.pool:
        begun = {play: stage.begin(*play) for play in sorted(chosen, key=lambda pair: pair[1].name)}
        yield begun
        for future in begun.values():
            future.cancel()


def test_there_is_a_kubectl() -> None:
    need(bool(PLAYS), "there is no kubectl on this machine")


@pytest.mark.timeout(600)
@pytest.mark.parametrize("play", PLAYS, ids=name)
def test_a_session(play: tuple[Path, Path], session_results: dict[tuple[Path, Path], Future[None]]) -> None:
    session_results[play].result()
