"""A node's part of a key rotation: writes the files of a phase, restarts components, reports progress.

It runs as `skiff certs sync`, started by the supervisor. Every step can be repeated after an interruption.
"""

import os
import signal
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

import msgspec
from msgspec.structs import replace

from apimachinery import Obj
from component_base.clock import Clock
from component_base.durability import write_private
from component_base.polling import poll
from component_base.suggested_commands import shell_command
from kubeclient.certificate_request import CertificateRequestError
from kubeclient.kubeconfig import KubeConfig
from kubeclient.request_errors import SuppressRequestErrors, failures
from kubeclient.rest import MERGE_PATCH, RestClient
from skiff.errors import CommandError
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.supervisor import launch, status
from skiff.pki import (
    ca_rotation,
    certificates,
    config_maps,
    encryption,
    file_transaction,
    revocation,
    rotation_record,
    trust_publishing,
    worker_certificates,
)
from skiff.pki.rotation_record import STATE_FILE, NodeRotationState, Progress, Rotation, RotationPhase

#: The components that hold keys or connections authenticated by them; each group is restarted together.
RESTART_ORDER = (("etcd",), ("apiserver",), ("controller_manager", "scheduler", "kubelet", "kube_proxy", "cluster_dns"))
READY_SECONDS = 300.0
TOKEN_SECONDS = 90.0
POLL_SECONDS = 0.2


def connect(settings: ClusterSettings, layout: Layout) -> RestClient:
    """Returns an API client with the node's current kubeconfig.

    Each phase of a key rotation may replace these credentials.
    """
    return RestClient(KubeConfig.load(layout.own_kubeconfig(settings.role)), "skiff")


async def sync(settings: ClusterSettings, layout: Layout, clock: Clock) -> None:
    """Applies new revocations, and the current phase of a rotation if it is this node's turn.

    Raises CommandError, StatusError or a transport error.
    """
    async with connect(settings, layout) as client:
        if settings.role == "control-plane" and (await revocation.synchronize(client, layout)).entries:
            launch.restart_kubeconfig_users(layout, certificates.ensure(settings, layout, clock))
        signed = (await config_maps.read(client, config_maps.ROTATION)).get("rotation", "")
    rotation = rotation_record.verify(signed, Rotation, layout)
    if rotation is None or settings.node_name not in rotation.active:
        return
    try:
        warning = await _apply(rotation, settings, layout, clock)
    except failures(CommandError, CertificateRequestError) as error:
        with SuppressRequestErrors():
            await _report(rotation, settings, layout, str(error))
        raise CommandError(f"key rotation, phase {rotation.phase.name.lower()}: {error}") from error
    await _report(rotation, settings, layout, warning)


async def _apply(rotation: Rotation, settings: ClusterSettings, layout: Layout, clock: Clock) -> str:
    """Returns a warning for the user, or ""."""
    with file_transaction.locked(layout):
        state = rotation_record.local_state(layout)
    if state.id != rotation.id:
        if rotation.phase is not RotationPhase.PREPARE:
            raise CommandError("this node did not take part in the beginning of the rotation")
        state = NodeRotationState(id=rotation.id, kind=rotation.kind, private_key=rotation_record.new_private_key())
    if state.finished >= rotation.phase:
        return ""
    if state.written < rotation.phase:
        files = await _files(rotation, state, settings, layout, clock)
        state = replace(state, written=rotation.phase)
        with file_transaction.locked(layout):
            file_transaction.commit(layout, files | {layout.pki / STATE_FILE: msgspec.json.encode(state)})
    if settings.role == "control-plane" and rotation.kind == "ca" and rotation.phase is not RotationPhase.PREPARE:
        certificates.ensure(settings, layout, clock)
    for names in _restarts(rotation, settings):
        await _restart(names, layout, clock)
    warning = ""
    if rotation.phase is RotationPhase.REISSUE and settings.pods:
        warning = await _wait_for_tokens(rotation, settings, layout, clock)
    state = replace(state, finished=rotation.phase, private_key=b"" if rotation.is_last_phase else state.private_key)
    write_private(layout.pki / STATE_FILE, msgspec.json.encode(state))
    return warning


async def _files(
    rotation: Rotation, state: NodeRotationState, settings: ClusterSettings, layout: Layout, clock: Clock
) -> dict[Path, bytes]:
    if rotation.phase is RotationPhase.PREPARE:
        if rotation.kind == "encryption-key":
            encryption.check_rotatable(settings, layout)
        return {}
    if settings.role == "worker":
        async with connect(settings, layout) as client:
            return await worker_certificates.rotation_files(client, rotation, settings, layout, clock)
    keys = rotation_record.unseal(rotation.sealed.get(settings.node_name, b""), state.private_key)
    if rotation.kind == "ca":
        return ca_rotation.control_plane_files(layout, keys, rotation.phase)
    return encryption.with_key(
        layout, f"key-{rotation.id}", keys["secret"], primary=rotation.phase is RotationPhase.SWITCH
    )


def _restarts(rotation: Rotation, settings: ClusterSettings) -> tuple[tuple[str, ...], ...]:
    if rotation.phase is RotationPhase.PREPARE:
        return ()
    if rotation.kind == "encryption-key":
        return (("apiserver",),)  # it would reload the file, but nothing shows when all of its processes have done so
    if rotation.phase is RotationPhase.REISSUE and settings.role == "control-plane":
        return (("kubelet",),)  # a kubelet that starts requests new tokens for its pods
    return RESTART_ORDER


def _terminate(names: Collection[str], layout: Layout) -> dict[str, int]:
    """Sends SIGTERM to components, which the supervisor then restarts. Returns their old PIDs."""
    processes = [process for process in status.processes(layout.status) if process.name in names]
    for process in processes:
        if status.is_running(process.pid, process.argv):
            with suppress(ProcessLookupError):
                os.kill(process.pid, signal.SIGTERM)
    return {process.name: process.pid for process in processes}


async def _restart(names: Collection[str], layout: Layout, clock: Clock) -> None:
    """Restarts components and waits until they are ready. Raises CommandError."""
    old = _terminate(names, layout)
    async for _ in poll(clock, POLL_SECONDS, READY_SECONDS):
        processes = status.processes(layout.status)
        waiting = old.keys() - {
            process.name for process in processes if process.state == "ready" and process.pid != old.get(process.name)
        }
        if not waiting:
            return
    command = shell_command("skiff logs", min(waiting))
    raise CommandError(f"{min(waiting)} is not ready after its restart; see `{command}`")


async def _wait_for_tokens(rotation: Rotation, settings: ClusterSettings, layout: Layout, clock: Clock) -> str:
    """Waits until the running pods have tokens of the new key. Returns a warning that names those that do not."""
    query = {"fieldSelector": f"spec.nodeName={settings.node_name},status.phase=Running"}
    async with connect(settings, layout) as client:
        async for _ in poll(clock, 1.0, TOKEN_SECONDS):
            pods = (await client.get("/api/v1/pods", query))["items"]
            stale = [pod["metadata"] for pod in pods if _token_key_ids(pod, layout) - {rotation.token_key_id}]
            if not stale:
                return ""
    names = ", ".join(f"{metadata['namespace']}/{metadata['name']}" for metadata in stale)
    return f"these pods did not get a new ServiceAccount token; recreate them: {names}"


def _token_key_ids(pod: Obj, layout: Layout) -> set[str]:
    """Returns the IDs of the keys that have signed the projected tokens of a pod; "" for an unreadable one."""
    volumes = layout.kubelet_root / "pods" / pod["metadata"]["uid"] / "volumes" / "kubernetes.io~projected"
    key_ids = set()
    for volume in pod["spec"].get("volumes") or ():
        if not os.path.isdir(volumes / volume["name"]):  # no container mounts it
            continue
        for source in (volume.get("projected") or {}).get("sources") or ():
            if token := source.get("serviceAccountToken"):
                try:
                    key_ids.add(trust_publishing.key_id((volumes / volume["name"] / token["path"]).read_bytes()))
                except FileNotFoundError:
                    continue
                except (OSError, ValueError):  # the pod's author chooses the path, and must not stop the rotation
                    key_ids.add("")
    return key_ids


async def _report(rotation: Rotation, settings: ClusterSettings, layout: Layout, message: str) -> None:
    state = rotation_record.local_state(layout)
    progress = Progress(
        id=rotation.id, finished=state.finished if state.id == rotation.id else RotationPhase.NONE, message=message
    )
    async with connect(settings, layout) as client:
        if settings.role == "worker":
            annotations = {rotation_record.ANNOTATION: msgspec.json.encode(progress).decode()}
            await client.patch(
                f"/api/v1/nodes/{settings.node_name}", {"metadata": {"annotations": annotations}}, MERGE_PATCH
            )
            return
        if state.private_key:
            progress = replace(progress, public_key=rotation_record.public_key(state.private_key))
        signed = {settings.node_name: rotation_record.sign(progress, layout)}
        await config_maps.update(client, config_maps.ROTATION_STATUS, lambda data: data | signed)
