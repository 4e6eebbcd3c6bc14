"""A new listener has to be added to tests/hostile/inventory.py, also one that a default cluster does not open."""

import re

import pytest

from tests.hostile.inventory import ENDPOINTS, GUARDED, UNGUARDED
from tests.lint.test_conventions import ROOT, sources, text_of

pytestmark = pytest.mark.slow


def occurrences(pattern: str) -> dict[str, int]:
    counts = {str(path.relative_to(ROOT)): len(re.findall(pattern, text_of(path))) for path in sources()}
    return {name: count for name, count in counts.items() if count}


def test_every_server_is_in_the_hostile_suite() -> None:
    servers = r"(?<!def )(?<!class )\b(Https?Server|GrpcServer|start_http_server|start_stream_server)\("
    found = occurrences(servers)
    for name, count in occurrences(r"(?<!class )\bListener\(").items():
        if "component_base.listening" in text_of(ROOT / name):  # Gateways have listeners, too
            found[name] = found.get(name, 0) + count
    assert found == {name: count for name, (count, _) in GUARDED.items()}
    assert {endpoint for _, endpoint in GUARDED.values()} <= set(map(str, ENDPOINTS))


def test_listening_without_a_guard_needs_a_reason() -> None:
    calls = r"\b((start|create)_(unix_)?server|create_datagram_endpoint|unix_serve|sock_accept|\w*(HTTP|TCP)Server)\("
    calls += r"|add_(in)?secure_port\("
    found = occurrences(rf"{calls}|(?<!session)\.accept\(\)|websockets\S* import .*\bserve\b|uvicorn\.(run|Server)\(")
    assert found == {name: count for name, (count, _) in UNGUARDED.items()}
