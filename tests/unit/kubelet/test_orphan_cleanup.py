"""Housekeeping and volume teardown remove only what no pod uses any more."""

import asyncio
from pathlib import Path
from unittest.mock import AsyncMock, Mock, call

import pytest

from kubelet.sync.container_gc import prune_stale_containers
from kubelet.sync.pod_workers import PodWorkers, _clean_up_orphaned_files
from tests.unit.kubelet.pods import sandbox, seen
from tests.unit.kubelet.test_volumes import Unmounted, pod, volumes


def test_only_logs_and_cgroups_of_unknown_pods_are_removed(tmp_path: Path) -> None:
    logs, links = tmp_path / "pods", tmp_path / "containers"
    links.mkdir()
    for name in ("web_app_known", "web_app_orphan", "not_ours"):
        (logs / name).mkdir(parents=True)
        (links / f"{name}.log").symlink_to(logs / name / "0.log")
    deps = Mock(settings=Mock(pod_log_dir=logs))
    deps.cgroups.list_pod_cgroups.return_value = {"known": "/podknown", "orphan": "/podorphan"}
    _clean_up_orphaned_files(deps, {"known"})
    for directory in (logs, links):
        assert {path.stem for path in directory.iterdir()} == {"web_app_known", "not_ours"}
    deps.cgroups.remove.assert_called_once_with("/podorphan")


async def test_no_pod_is_an_orphan_before_the_apiserver_has_listed_them() -> None:
    deps = Mock()
    housekeeping = asyncio.create_task(PodWorkers(deps, synced=asyncio.Event()).run_housekeeping())
    await asyncio.sleep(0)
    assert housekeeping.cancel()
    deps.runtime.list_sandboxes.assert_not_called()


async def test_a_volume_is_in_use_until_its_pod_is_torn_down(tmp_path: Path) -> None:
    data = tmp_path / "data"
    (data / "kept").mkdir(parents=True)
    manager = volumes(tmp_path, data)
    await manager.set_up(pod(), ())
    assert manager.in_use(str(data))
    assert not manager.in_use(str(tmp_path / "other"))
    await manager.tear_down(pod().uid)
    assert not manager.in_use(str(data))
    assert not manager.pod_uids_on_disk()
    assert (data / "kept").exists()


async def test_a_pod_directory_stays_while_something_is_mounted_in_it(tmp_path: Path) -> None:
    mounter = Mock(wraps=Unmounted())
    manager = volumes(tmp_path, tmp_path, mounter=mounter)
    point = manager.pod_dir("uid") / "volumes/nfs/share"
    point.mkdir(parents=True)
    mounter.mount_points = lambda below: [str(point)] if point.is_relative_to(below) else []
    with pytest.raises(OSError, match="still mounted"):
        await manager.tear_down("uid")
    mounter.unmount.assert_called_once_with(str(point))
    assert point.exists()


async def test_only_earlier_sandboxes_that_are_stopped_are_removed() -> None:
    runtime = AsyncMock()
    sandboxes = (sandbox(ready=False, attempt=2), sandbox(ready=True, attempt=1), sandbox(ready=False))
    await prune_stale_containers(runtime, seen(pod(), sandboxes=sandboxes))
    assert runtime.mock_calls == [call.stop_sandbox("sb0"), call.remove_sandbox("sb0")]
