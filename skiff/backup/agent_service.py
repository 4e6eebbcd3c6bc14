"""A node's part of a ClusterBackup."""

import hmac
import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from typing import Annotated

import msgspec
from msgspec.structs import replace

from contracts.storage_operations import HostPath
from skiff.backup import host_paths, moved_directories
from skiff.backup.node_backup import BackupRun, PartRequest
from skiff.backup.schedule_status import backup_lock
from skiff.migrations import schedule_file
from skiff.node.config import settings
from skiff.node.config.settings import Layout
from skiff.operations.agent_connection import AgentSession, printable
from skiff.operations.protocol import PART_RESULT, rpc
from skiff.repository import credentials, storage_variables, worker_passwords
from skiff.repository.catalog import NodeBackup
from skiff.repository.credentials import StoredSchedule
from skiff.repository.relay import relay_server
from skiff.repository.repository import cache_directory
from skiff.repository.restic import RepositoryAccess, Restic

MAX_MESSAGES = 20
SHORT_CALL_SECONDS = 120.0
_Messages = Annotated[list[str], msgspec.Meta(max_length=MAX_MESSAGES)]


class Identity(msgspec.Struct, frozen=True):
    #: See `control_plane_proof`; empty on a worker.
    proof: bytes
    #: Both are constant. A coordinator of commit 63afba2dd reads them while the control plane is being upgraded.
    has_own_schedule: bool = False
    has_relay: bool = True


class Outcome(msgspec.Struct, frozen=True):
    backup: NodeBackup
    problems: _Messages
    warnings: _Messages


def control_plane_proof(layout: Layout, node: str, challenge: bytes) -> bytes:
    """Returns the evidence that `node` has the cluster's CA key, and so may get the main password. Raises OSError."""
    return hmac.digest((layout.pki / "ca.key").read_bytes(), node.encode() + b"\0" + challenge, "sha256")


@dataclass
class NodeBackups:
    _session: AgentSession

    @rpc("NodeBackups.identify", timeout=SHORT_CALL_SECONDS)
    def identify(self, challenge: bytes) -> Identity:
        layout = self._session.layout
        config = settings.require(layout)
        proof = b"" if config.role == "worker" else control_plane_proof(layout, config.node_name, challenge)
        return Identity(proof)

    @rpc("NodeBackups.write_part", timeout=None, limit=PART_RESULT)
    def write_part(self, access: RepositoryAccess, is_relayed: bool, request: PartRequest) -> Outcome:
        """Backs up this node. If `is_relayed`, the location in `access` only identifies the repository."""
        layout, report = self._session.layout, self._session.connection.report
        with backup_lock(layout, report), self.open_restic(access, is_relayed) as restic:
            config = settings.require(layout)
            run = BackupRun(config, layout, restic, request, report)
            outcome = Outcome(run.run(), _bounded(run.problems), _bounded(run.warnings))
        if request.schedule:
            schedule_file.retire(config, layout, access, request.schedule)
        return outcome

    @rpc("NodeBackups.resolve_host_path", timeout=SHORT_CALL_SECONDS)
    def resolve_host_path(self, directory: host_paths.Directory) -> HostPath:
        """See `host_paths.resolve`."""
        return host_paths.resolve(self._session.layout, directory)

    @rpc("NodeBackups.origin_of", timeout=SHORT_CALL_SECONDS)
    def origin_of(self, path: str) -> str:
        """Returns the other node whose backup was last put into a directory of this host, or ""."""
        arrival = moved_directories.load(self._session.layout).get(path)
        return arrival.source_node if arrival and arrival.is_complete and arrival.snapshot else ""

    @rpc("NodeBackups.is_on_share", timeout=SHORT_CALL_SECONDS)
    def is_on_share(self, location: HostPath) -> bool:
        """See `host_paths.is_on_share`."""
        return host_paths.is_on_share(location.path)

    @rpc("NodeBackups.leads_to_share", timeout=SHORT_CALL_SECONDS)
    def leads_to_share(self, location: HostPath) -> bool:
        """See `host_paths.leads_to_share`."""
        return host_paths.leads_to_share(location.path)

    @contextmanager
    def open_restic(self, access: RepositoryAccess, is_relayed: bool) -> Iterator[Restic]:
        """Yields this node's restic for a repository. It is no remote call."""
        connection, cache = self._session.connection, cache_directory(self._session.layout, access.digest)
        environment = dict(os.environ)
        with ExitStack() as cleanup:
            if is_relayed:
                access = replace(access, location=cleanup.enter_context(relay_server.serve(connection)))
                environment = storage_variables.unattended_environment(environment)
            yield Restic(
                access, cache, connection.report, may_rebuild_index=False, environment=environment, is_own=True
            )

    @rpc("NodeBackups.store_schedule", timeout=SHORT_CALL_SECONDS)
    def store_schedule(self, name: str, entry: StoredSchedule) -> None:
        """Lets this control-plane node coordinate a schedule's backups."""
        config = settings.require(self._session.layout)
        worker_passwords.check_owner(entry.access.password, config.role, config.node_name)
        credentials.save(self._session.layout, name, entry)

    @rpc("NodeBackups.forget_schedule", timeout=SHORT_CALL_SECONDS)
    def forget_schedule(self, name: str, repository: str) -> None:
        if settings.require(self._session.layout).role != "worker":
            credentials.remove(self._session.layout, name, repository)


def _bounded(messages: list[str]) -> list[str]:
    return [printable(message) for message in messages[:MAX_MESSAGES]]
