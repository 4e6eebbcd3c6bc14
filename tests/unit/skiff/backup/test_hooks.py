"""A backup hook runs in the pod's running container, and its failure is reported."""

from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from skiff.backup import hooks
from skiff.node.config.settings import ClusterSettings, Layout
from skiff_pb.cri import runtime_pb2 as cri


@pytest.mark.parametrize(
    ("exit_code", "failures"), [(0, []), (1, ["the pre-hook of pod shop/db failed: exit code 1: disk full"])]
)
def test_the_exit_code_decides(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, exit_code: int, failures: list[str]
) -> None:
    containers = [
        cri.Container(id="old", state=cri.CONTAINER_EXITED),
        cri.Container(id="new", state=cri.CONTAINER_RUNNING),
    ]
    channel = AsyncMock()
    channel.unary.side_effect = [
        cri.ListContainersResponse(containers=containers),
        cri.ExecSyncResponse(exit_code=exit_code, stderr=b"disk full"),
    ]
    monkeypatch.setattr(hooks, "GrpcioChannel", Mock(return_value=channel))
    metadata = {"name": "db", "namespace": "shop", "uid": "u", "annotations": {hooks.PREFIX + hooks.PRE: "dump"}}
    pod = {"metadata": metadata, "spec": {"containers": [{"name": "c"}]}, "status": {"phase": "Running"}}
    config = ClusterSettings(node_name="a", node_ip="127.0.0.1")
    assert hooks.run_backup_hooks(hooks.PRE, [pod], config, Layout.of(tmp_path), print) == failures
    assert channel.unary.call_args.args[2] == cri.ExecSyncRequest(
        container_id="new", cmd=["sh", "-c", "dump"], timeout=600
    )
