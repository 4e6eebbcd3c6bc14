"""A simulated cluster for `skiff volumes failover` and `migrate`.

The controllers, the scheduler and the agents' work on directories are real. Each node has its own tree, a backup's
snapshot is the content of one file, and a copy takes the place of rsync.
"""

import asyncio
import json
import shutil
from collections import deque
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, nullcontext
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest
from click.testing import CliRunner
from msgspec.structs import replace

from apimachinery import Obj
from contracts.storage_operations import SCHEDULES, HostPath
from kubeclient.rest import MERGE_PATCH, RestClient
from skiff.__main__ import root
from skiff.backup import host_paths
from skiff.backup.agent_service import NodeBackups
from skiff.node.addons import storage_crds
from skiff.operations import cluster as operations
from skiff.restore.files.host_path_restore import Request
from skiff.restore.move.agent_service import NodeMoves
from skiff.volumes import node_loss, volume_data
from skiff.volumes.agent import rsync
from tests.support.simulated_backups import Site, obj, workload
from tests.support.storage_agents import StorageHost

PATH, SAVED = "/srv/wiki", "5" * 64
HOSTNAME = "kubernetes.io/hostname"


class Home:
    """The node `old`, which has the directory PATH and its backup, and the empty node `new`."""

    def __init__(self, site: Site, patch: pytest.MonkeyPatch) -> None:
        self.site, self.cluster, self.old = site, site.cluster, site.node
        self.cluster.apply(*(body for _, body in storage_crds.objects() if "Schedule" in body["spec"]["names"]["kind"]))
        self.before_call: Callable[[object], object] = lambda _: None
        self.file(self.old).parent.mkdir(parents=True)
        self.file(self.old).write_text("present")
        site.directories[PATH] = SAVED
        self._stream = deque[Path]()
        patch.setattr(operations.Cluster, "agent", lambda _, name, *__: self._agent(name))
        patch.setattr(host_paths, "bind_mount", lambda _, source, *__, **___: nullcontext(source.resolve()))
        patch.setattr(rsync, "require", lambda: "rsync")
        patch.setattr(rsync, "send", self._send)
        patch.setattr(rsync, "receive", self._receive)
        patch.setattr(volume_data, "extract", self._extract)
        patch.setattr("skiff.backup.images.saved_load_times", lambda *_: {})
        for module in ("host_path_restore", "directory_exchange"):
            patch.setattr(f"skiff.restore.files.{module}.sync_filesystem", lambda _: None)
        patch.setattr(node_loss, "check_not_renewing", AsyncMock())

    def deploy(self, kind: str = "Deployment", path: str = PATH, read_only: bool = False, **pod: Any) -> None:
        mount = {"name": "files", "mountPath": "/files", "readOnly": read_only}
        pod |= {"volumes": [{"name": "files", "hostPath": {"path": path, "type": "DirectoryOrCreate"}}]}
        pod |= {"containers": [{"name": "a", "image": "skiff.local/toolbox", "volumeMounts": [mount]}]}
        spec = {"repository": "/backups", "keep": 1, "hostPaths": [{"node": self.old, "path": PATH}]}
        schedule = obj("storage.skiff.dev/v1alpha1/ClusterBackupSchedule", "default", spec=spec)
        self.cluster.apply(workload(kind, "wiki:1", "", pod), schedule)
        self.site.back_up()
        [self.new] = self.cluster.add_nodes(1)
        self.cluster.wait_until_idle()

    def lose_node(self) -> None:
        self.cluster.stop_node(self.old)
        status = {"status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}}
        self.site.call(lambda client: client.patch(f"/api/v1/nodes/{self.old}/status", status))

    def remove_node(self) -> None:
        """Also does what the garbage collector would do a minute later."""
        self.cluster.delete(f"node/{self.old}")
        for pod in self.cluster.list("pods"):
            path = f"/api/v1/namespaces/shop/pods/{pod['metadata']['name']}"
            if pod["spec"].get("nodeName"):
                self.site.call(partial(RestClient.delete, path=path, body={"gracePeriodSeconds": 0}))

    def file(self, node: str) -> Path:
        return Path(f"{self.site.directory}/{node}/root{PATH}/file")

    def run(self, command: str, *flags: str, code: int = 0) -> str:
        words = [self.old, "--yes"] if command == "failover" else [f"--from={self.old}"]
        words += [*flags, "--wait=30s", f"--state-dir={self.site.layout.state}"]
        result = CliRunner().invoke(root, ["volumes", command, *words], catch_exceptions=False)
        assert result.exit_code == code, result.output
        return result.output

    def running_on(self) -> list[str]:
        self.cluster.wait_until_idle()
        pods = [pod for pod in self.cluster.list("pods") if not pod["metadata"].get("deletionTimestamp")]
        return [pod["spec"]["nodeName"] for pod in pods if pod["spec"].get("nodeName")]

    def ever_on_new_node(self, since: str) -> bool:
        """Replays all changes of pods, so that one which ran only for a moment counts."""

        async def replay(client: RestClient) -> bool:
            spec = {"containers": [{"name": "a", "image": "a"}], "schedulerName": "none"}
            await client.create("/api/v1/namespaces/default/pods", {"metadata": {"name": "last"}, "spec": spec})
            async for event in client.watch("/api/v1/pods", {"resourceVersion": since}):
                pod = json.loads(event.object)
                if pod["metadata"]["name"] == "last" or pod["spec"].get("nodeName") == self.new:
                    break
            return bool(pod["metadata"]["name"] != "last")

        self.cluster.wait_until_idle()
        return self.site.call(replay)

    def version(self) -> str:
        return str(self.site.call(lambda client: client.get("/api/v1/pods"))["metadata"]["resourceVersion"])

    def scheduled(self) -> list[Obj]:
        return list(self.site.get("clusterbackupschedule/default")["spec"]["hostPaths"])

    def _send(self, _connection: object, tree: Path, *_: object, **__: object) -> None:
        self._stream.append(shutil.copytree(tree, self.site.directory / "in-flight"))

    def _receive(self, _connection: object, target: Path, *_: object) -> None:
        self._stream.popleft().rename(target)

    def _extract(self, _restic: object, saved: Any, name: str, staging: Path, _room: int) -> dict[str, str]:
        (staging / name).mkdir(parents=True)
        (staging / name / "file").write_text(saved.snapshot)
        return {}

    @asynccontextmanager
    async def _agent(self, node: str) -> AsyncIterator[Any]:
        prefix, layout = f"{self.site.directory}/{node}/root", StorageHost(self.site.directory / node).layout
        layout = StorageHost(layout.state / "state").layout

        def on_node(value: Any) -> Any:
            match value:
                case list():
                    return list(map(on_node, value))
                case Request():
                    return replace(value, target=on_node(value.target))
                case host_paths.Directory():
                    return replace(value, location=on_node(value.location))
                case HostPath():
                    return replace(value, path=prefix + value.path, mounts=())
            return value

        async def call(method: Callable[..., object], *arguments: object) -> object:
            if method is NodeMoves.receive_directories:
                await asyncio.sleep(0)  # the source fills the stream first
            if method is NodeMoves.list_images:
                return {}
            self.before_call(method)
            service = NodeBackups if method is NodeBackups.resolve_host_path else NodeMoves
            return method(service(Mock(layout=layout)), *map(on_node, arguments))

        yield Mock(node=node, call=call)


def unschedule(home: Home, *entries: Obj) -> None:
    patch = {"spec": {"hostPaths": list(entries)}}
    home.site.call(lambda client: client.patch(f"{SCHEDULES}/default", patch, MERGE_PATCH))


def mounting(path: str, **container: Any) -> Obj:
    container |= {"name": "a", "image": "skiff.local/toolbox", "volumeMounts": [{"name": "v", "mountPath": "/v"}]}
    return {"volumes": [{"name": "v", "hostPath": {"path": path}}], "containers": [container]}
