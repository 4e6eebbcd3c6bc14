"""The CPU budget of unauthenticated clients, on virtual time."""

import asyncio
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from component_base.listening import connection_guard
from component_base.listening.budget import CPU_BURST, CPU_SHARE


@pytest.mark.looptime
@pytest.mark.parametrize(("connections", "share"), [(1, connection_guard.CONNECTION_CPU_SHARE), (10, CPU_SHARE)])
async def test_busy_clients_get_their_share(connections: int, share: float, monkeypatch: pytest.MonkeyPatch) -> None:
    used = 0.0
    monkeypatch.setattr(connection_guard, "time", SimpleNamespace(thread_time=lambda: used))

    async def request() -> None:
        nonlocal used
        used += 0.02

    async def client() -> None:
        guarded = connection_guard.ConnectionGuard(asyncio.Protocol(), "192.0.2.1")
        guarded.connection_made(Mock(get_write_buffer_size=lambda: 0))
        while used < 100:
            await guarded.run(request, lambda: 0)

    clients = [asyncio.create_task(client()) for _ in range(connections)]
    await asyncio.sleep(20)
    for task in clients:
        task.cancel()
    assert used == pytest.approx(CPU_BURST + 20 * share, abs=0.4)
