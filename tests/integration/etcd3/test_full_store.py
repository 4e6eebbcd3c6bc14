"""A store that has reached its quota takes writes again after the apiserver's next compaction."""

from __future__ import annotations

import contextlib
from pathlib import Path

import pytest

from apiserver.storage.compactor import compact_once
from component_base.rpc import RpcError
from kubeclient.etcd3 import EtcdClient
from tests.integration.etcd3.etcd_process import OURS, EtcdProcess, delete
from tests.integration.etcd3.test_client import serving

pytestmark = pytest.mark.slow
FULL = "database space exceeded"


async def test_compaction_frees_quota(tmp_path: Path) -> None:
    process = EtcdProcess(tmp_path, (*OURS, "--quota-backend-bytes=1000000"))
    process.start()
    client = EtcdClient([process.endpoint])
    try:
        await serving(client)
        with contextlib.suppress(RpcError):
            for _ in range(20):
                await client.put(b"same", bytes(100_000))
        with pytest.raises(RpcError, match=FULL):
            await client.put(b"small", b"")
        turn, revision = await compact_once(client, 0, 0)
        await client.put(b"small", b"")
        assert (await client.status()).errors == []

        for number in range(8):  # objects leave no room either, until some are deleted
            await client.put(b"%d" % number, bytes(100_000))
        with pytest.raises(RpcError, match=FULL):
            await client.put(b"one more", bytes(100_000))
        await delete(client, b"0", b"9")
        turn, revision = await compact_once(client, turn, revision)
        await client.put(b"one more", bytes(100_000))
        turn, revision = await compact_once(client, turn, revision)  # the usual turns go on
        assert turn == revision == await client.revision()
    finally:
        await client.close()
        process.stop()
