"""Prepares the private network and mount namespaces of `make test SUITE=registries`, and prints the table."""

import os
import subprocess
from collections import defaultdict
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio

from component_base.pki import CertificateAuthority, CertificateUsage
from tests.integration.cri_shim.node import Node, new_directory, running
from tests.integration.cri_shim.registry import Registry, started_registry
from tests.registries.environment import ADDRESS, HOST, OTHER_HOST, SUBDOMAIN, PullEnvironment, new_image
from tests.registries.reverse_proxy import Request, serve

RUNTIMES = ("shim", "containerd")


@pytest.fixture(scope="session")
def pki(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Creates two CAs, and replaces the host's trust store and /etc/hosts."""
    shared = [
        kind for kind in ("mnt", "net") if Path(f"/proc/self/ns/{kind}").samefile(f"/proc/{os.getppid()}/ns/{kind}")
    ]
    if shared:
        pytest.skip("run `make test SUITE=registries`, which provides private namespaces")
    directory = tmp_path_factory.mktemp("pki")
    for name in ("trusted", "private"):
        ca = CertificateAuthority.create(name)
        (directory / f"{name}-ca.crt").write_bytes(ca.certificate_pem)
        pair = ca.issue(
            HOST, dns=[HOST, SUBDOMAIN, OTHER_HOST], usages=CertificateUsage.SERVER | CertificateUsage.CLIENT
        )
        pair.write(directory / f"{name}.crt", directory / f"{name}.key")
    (directory / "hosts").write_text(f"127.0.0.1 localhost\n{ADDRESS} {HOST} {SUBDOMAIN} {OTHER_HOST}\n")
    script = f"""
        ip link set lo up
        ip address add {ADDRESS}/32 dev lo
        mount --bind hosts /etc/hosts
        mount -t tmpfs tmpfs /etc/ssl/certs
        cp trusted-ca.crt /etc/ssl/certs/ca-certificates.crt
        openssl rehash /etc/ssl/certs
    """
    subprocess.run(["sh", "-ec", script], cwd=directory, check=True)
    for name in list(os.environ):
        if name.startswith("SSL_CERT_") or name.upper().endswith("_PROXY"):
            del os.environ[name]
    return directory


@pytest_asyncio.fixture(scope="session", loop_scope="session")
async def registry(pki: Path) -> AsyncIterator[Registry]:
    async with started_registry() as started:
        with serve(started.address, Request.forward, HOST, None) as proxy:
            os.environ.update(HTTP_PROXY=f"http://{proxy.address}", NO_PROXY=".test")
            yield started


@pytest_asyncio.fixture(scope="session", loop_scope="session", params=RUNTIMES)
async def node(request: pytest.FixtureRequest, registry: Registry) -> AsyncIterator[Node]:
    created = Node(new_directory(), containerd_cri=request.param == "containerd", subnet=80)
    async with running(created):
        yield created


@pytest_asyncio.fixture(loop_scope="session")
async def env(node: Node, registry: Registry, pki: Path) -> AsyncIterator[PullEnvironment]:
    with PullEnvironment(node, registry, pki) as created:
        await created.publish(new_image())
        yield created


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    rows: dict[str, dict[str, str]] = defaultdict(dict)
    for outcome, text in (("passed", "yes"), ("xpassed", "yes"), ("xfailed", "no"), ("failed", "FAILED")):
        for report in terminalreporter.stats.get(outcome, ()):
            if not report.nodeid.startswith("tests/registries/"):
                continue
            name, _, parameters = report.nodeid.partition("::test_")[2].rstrip("]").partition("[")
            runtime, _, variant = parameters.partition("-")
            rows[f"{name.replace('_', ' ')} {variant}"][runtime] = text
    if rows:
        terminalreporter.write_line(f"{'':75}{'shim':8}containerd")
    for name, results in rows.items():
        terminalreporter.write_line(f"{name:75}" + "".join(f"{results.get(runtime, '-'):8}" for runtime in RUNTIMES))
