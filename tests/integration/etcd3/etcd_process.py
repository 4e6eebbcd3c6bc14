"""A store as a process for one test: Debian's etcd, or ours with the same flags."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from kubeclient.etcd3 import _KV, EtcdClient
from skiff_pb.etcd import rpc_pb2
from tests.integration.ports import free_port

UPSTREAM = ("/usr/bin/etcd", "--unsafe-no-fsync=true", "--experimental-watch-progress-notify-interval=100ms")
OURS = (sys.executable, "-m", "etcd_raft", "--experimental-watch-progress-notify-interval=100ms")


async def delete(client: EtcdClient, key: bytes, range_end: bytes = b"") -> int:
    """Returns the write's revision. The product never deletes whole ranges."""
    response = await client._call(_KV, "DeleteRange", rpc_pb2.DeleteRangeRequest(key=key, range_end=range_end))
    return int(response.header.revision)


class EtcdProcess:
    """One member, whose port stays the same after `stop` and `start`."""

    def __init__(self, directory: Path, command: Sequence[str] = UPSTREAM) -> None:
        self._command = command
        self.endpoint = f"http://127.0.0.1:{free_port()}"
        self._peer = f"http://127.0.0.1:{free_port()}"
        self._directory = directory
        self._process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        self._process = subprocess.Popen(
            [
                *self._command,
                f"--data-dir={self._directory / 'data'}",
                f"--listen-client-urls={self.endpoint}",
                f"--advertise-client-urls={self.endpoint}",
                f"--listen-peer-urls={self._peer}",
                f"--initial-advertise-peer-urls={self._peer}",
                f"--initial-cluster=default={self._peer}",
            ],
            stdout=subprocess.DEVNULL,
            stderr=(self._directory / "log").open("ab"),
        )

    def stop(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            self._process = None
