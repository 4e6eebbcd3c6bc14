"""The containers of this shim on Docker, each with a record in a file."""

import asyncio
import json
import logging
import secrets
from collections.abc import Mapping
from typing import Any

from component_base.rpc import Code, RpcError, ignore_missing
from cri_shim import records
from cri_shim.docker.engine_api import DockerEngineClient
from cri_shim.records import ContainerRecordFiles, Record, SandboxRecord

#: The root directory of the shim that has made a container: several may share one Docker.
OWNER_LABEL = "skiff.dev/owner"
logger = logging.getLogger(__name__)


class DockerRecords(ContainerRecordFiles):
    def __init__(self, docker: DockerEngineClient, root: str) -> None:
        super().__init__(root)
        self._docker = docker
        self._root = root
        #: The label for all containers that we create, so that `load` finds those that a killed shim has left.
        self.owner_labels = {OWNER_LABEL: root}
        #: For Docker's lists and events: only our containers.
        self.filters = {"label": [f"{OWNER_LABEL}={root}"]}

    def labels(self, record: Record, requested: Mapping[str, str]) -> dict[str, str]:
        """Returns the Docker labels for a new container: those `requested` by the kubelet, plus the shim's ownership
        labels.
        """
        if isinstance(record, SandboxRecord):
            return {**requested, **self.owner_labels, records.KIND_LABEL: "sandbox"}
        return {
            **requested,
            **self.owner_labels,
            records.KIND_LABEL: "container",
            records.SANDBOX_LABEL: record.sandbox_id,
        }

    async def list_container_ids(self) -> list[str]:
        """Returns the IDs of all Docker containers that this CRI shim owns, including those without a saved record."""
        containers = await self._docker.call("GET", "/containers/json", {"all": 1, "filters": json.dumps(self.filters)})
        return [container["Id"] for container in containers]

    async def delete(self, container_id: str) -> None:
        """Removes a container, also one that runs, with its volumes and its record."""
        await ignore_missing(self._docker.call("DELETE", f"/containers/{container_id}", {"force": 1, "v": 1}))
        self.remove(container_id)

    async def load(self) -> list[Record]:
        """Loads all records, and removes containers without one, left by a crash during creation."""
        loaded = await asyncio.to_thread(self.read)
        for container_id in set(await self.list_container_ids()) - {record.id for record in loaded}:
            logger.info("removing the incomplete container %s", container_id)
            await self.delete(container_id)
        return loaded

    async def create_container(self, record: Record, name: str, body: Mapping[str, Any]) -> None:
        """Creates a Docker container, sets the record's ID and saves it.

        The name gets a suffix if a container of an earlier sandbox still uses it.
        """
        try:
            created = await self._docker.call("POST", "/containers/create", {"name": name}, body=body)
        except RpcError as error:
            if error.code != Code.FAILED_PRECONDITION:
                raise
            if not await self._remove_if_orphaned(name):
                name = f"{name}_{secrets.token_hex(4)}"
            created = await self._docker.call("POST", "/containers/create", {"name": name}, body=body)
        record.id = created["Id"]
        await self.save(record)

    async def _remove_if_orphaned(self, name: str) -> bool:
        """Removes our container of this name if it has no record: its creation was cancelled."""
        inspected = await ignore_missing(self._docker.call("GET", f"/containers/{name}/json"))
        if inspected is None:
            return True
        if inspected["Config"]["Labels"].get(OWNER_LABEL) != self._root or self.has(inspected["Id"]):
            return False
        await self.delete(inspected["Id"])
        return True
