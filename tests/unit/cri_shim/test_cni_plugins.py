"""Which CNI plugins run, and in which order."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from cri_shim.cni import CniAttachment, CniClient, CniError, CniNetworkConfigList

NETWORK = CniNetworkConfigList("net", "1.0.0", ({"type": "bridge"}, {"type": "portmap"}, {"type": "bandwidth"}))
PORT = {"portMappings": [{"hostPort": 80, "containerPort": 80, "protocol": "tcp", "hostIP": ""}]}


def plugins(directory: Path, answer: str = '{"ips": []}', code: int = 0) -> tuple[CniClient, Path]:
    """Three that note their calls, and do not read their input."""
    noted = directory / "noted"
    for name in ("bridge", "portmap", "bandwidth"):
        program = directory / name
        program.write_text(f"#!/bin/sh\necho $CNI_COMMAND {name} >> {noted}\necho '{answer}'\nexit {code}\n")
        program.chmod(0o755)
    return CniClient([str(directory)]), noted


@pytest.mark.parametrize(
    ("capabilities", "expected"),
    [
        (PORT, ["ADD bridge", "ADD portmap", "DEL portmap", "DEL bridge"]),
        ({"bandwidth": {"egressRate": 10**6}}, ["ADD bridge", "ADD bandwidth", "DEL bandwidth", "DEL bridge"]),
        ({"dns": {}}, ["ADD bridge", "DEL bridge"]),
    ],
)
async def test_plugins_run_where_they_have_something_to_do(
    tmp_path: Path, capabilities: dict[str, Any], expected: list[str]
) -> None:
    client, noted = plugins(tmp_path)
    attachment = CniAttachment("c", "/netns", "eth0", {}, capabilities)
    result = await client.add(NETWORK, attachment)
    await client.delete(NETWORK, attachment, result)
    assert noted.read_text().splitlines() == expected


async def test_plugin_failure_is_reported_and_rolled_back(tmp_path: Path) -> None:
    client, noted = plugins(tmp_path, '{"code": 11, "msg": "no address is left"}', code=1)
    with pytest.raises(CniError, match="cni plugin bridge ADD failed: no address is left"):
        await client.add(NETWORK, CniAttachment("c", "/netns", "eth0", {}, {}))
    assert noted.read_text().splitlines() == ["ADD bridge", "DEL bridge"]
