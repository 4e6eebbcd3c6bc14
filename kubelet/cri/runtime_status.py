"""Converts CRI statuses to `RuntimePod`, the input for the plan and the pod's status."""

import os
from dataclasses import replace
from pathlib import Path

from apimachinery import Obj, timestamps
from component_base.rpc import ignore_missing
from component_base.safe_paths import open_no_symlinks
from kubelet.containers import config as labels
from kubelet.cri.client import CriClient
from kubelet.runtime_state import RuntimeContainer, RuntimePod, RuntimeSandbox, State
from skiff_pb.cri import runtime_pb2 as cri

MESSAGE_LIMIT = 4096
LOG_MESSAGE_LIMIT = 2048
LOG_MESSAGE_LINES = 80
#: How much of the log's tail is read for a termination message, including timestamps. A line may be 16 KiB long.
LOG_BYTES = 32 << 10

_STATES = {
    cri.CONTAINER_CREATED: State.CREATED,
    cri.CONTAINER_RUNNING: State.RUNNING,
    cri.CONTAINER_EXITED: State.EXITED,
    cri.CONTAINER_UNKNOWN: State.UNKNOWN,
}


async def observe_pod(runtime: CriClient, uid: str) -> RuntimePod:
    """Queries the runtime for a pod's sandboxes and containers, newest first."""
    sandboxes: list[RuntimeSandbox] = []
    containers: list[RuntimeContainer] = []
    is_complete = True
    for item in await runtime.list_sandboxes(uid):
        response = await ignore_missing(runtime.sandbox_status(item.id))
        if response is None:
            continue
        sandboxes.append(_sandbox(response.status))
        containers += [_container(status, item.id) for status in response.containers_statuses]
        is_complete = is_complete and response.timestamp != 0
    if not (sandboxes and is_complete):
        # The runtime does not include container statuses in the sandbox status, or the sandbox is gone.
        listed = await runtime.list_containers(uid)
        pairs = [(one.pod_sandbox_id, await ignore_missing(runtime.container_status(one.id))) for one in listed]
        containers = [_container(status, sandbox_id) for sandbox_id, status in pairs if status is not None]
    # Sort by attempt first: the clock may have been set back between two attempts.
    sandboxes.sort(key=lambda s: (s.attempt, s.created_at), reverse=True)
    containers.sort(key=lambda c: (c.attempt, c.created_at), reverse=True)
    return RuntimePod(uid, tuple(sandboxes), tuple(containers))


def with_lost_containers(seen: RuntimePod, status: Obj) -> RuntimePod:
    """Adds containers that appear only in the pod's last API `status`, e.g. after a power failure.

    They count as exited, so that nothing runs twice under restartPolicy Never and restart counts continue.
    """
    lost = []
    fields = ("initContainerStatuses", "containerStatuses", "ephemeralContainerStatuses")
    container_statuses = [entry for field, entries in status.items() if field in fields for entry in entries]
    for container_status in container_statuses:
        state = container_status["state"]
        last = (
            state.get("running")
            or state.get("terminated")
            or (container_status.get("lastState") or {}).get("terminated")
        )
        if last is None or seen.latest(container_status["name"]) is not None:
            continue
        began, ended = (timestamps.parse_or(last.get(key), 0.0) for key in ("startedAt", "finishedAt"))
        one = RuntimeContainer(
            id=(last.get("containerID") or container_status.get("containerID") or "").rpartition("/")[2],
            name=container_status["name"],
            state=State.EXITED,
            sandbox_id="" if seen.sandbox is not None and began >= int(seen.sandbox.created_at) else "lost",
            attempt=container_status["restartCount"],
            created_at=began,
            started_at=began,
            finished_at=ended or seen.asked_at,
            exit_code=last.get("exitCode", 137),
            reason=last.get("reason", "ContainerStatusUnknown"),
            message=last.get("message", ""),
            image=container_status["image"],
            image_id=container_status["imageID"],
        )
        lost.append(one)
    return replace(seen, containers=(*seen.containers, *lost)) if lost else seen


def addresses(status: cri.PodSandboxStatus) -> tuple[str, ...]:
    ips = [status.network.ip, *(extra.ip for extra in status.network.additional_ips)]
    return tuple(ip for ip in ips if ip)


def _sandbox(status: cri.PodSandboxStatus) -> RuntimeSandbox:
    return RuntimeSandbox(
        id=status.id,
        ready=status.state == cri.SANDBOX_READY,
        attempt=status.metadata.attempt,
        created_at=status.created_at / 1e9,
        ips=addresses(status),
        host_network=status.linux.namespaces.options.network == cri.NODE,
        handler=status.runtime_handler,
    )


def _container(status: cri.ContainerStatus, sandbox_id: str) -> RuntimeContainer:
    image, user = status.image.user_specified_image or status.image.image, status.user.linux
    return RuntimeContainer(
        id=status.id,
        name=status.metadata.name,
        state=_STATES[status.state],
        sandbox_id=sandbox_id,
        attempt=status.metadata.attempt,
        spec_hash=status.annotations.get(labels.HASH, ""),
        decided_at=float(status.annotations.get(labels.DECIDED_AT) or 0),
        created_at=status.created_at / 1e9,
        started_at=status.started_at / 1e9,
        finished_at=status.finished_at / 1e9,
        exit_code=status.exit_code,
        reason=status.reason,
        message=_message(status) if status.state == cri.CONTAINER_EXITED else status.message,
        image=image,
        image_id=status.image_ref or status.image_id,
        log_path=status.log_path,
        message_path=status.annotations.get(labels.MESSAGE_HOST_PATH, ""),
        resources=status.annotations.get(labels.RESOURCES, ""),
        shared_limits=status.annotations.get(labels.SHARED_LIMITS, ""),
        volume_images=status.annotations.get(labels.VOLUME_IMAGES, ""),
        user=(user.uid, user.gid, tuple(user.supplemental_groups)) if status.user.HasField("linux") else None,
    )


def _message(status: cri.ContainerStatus) -> str:
    """Returns the runtime's message joined with the container's termination message, if any."""
    host_path = status.annotations.get(labels.MESSAGE_HOST_PATH, "")
    message = _tail(Path(host_path), MESSAGE_LIMIT) if host_path else ""
    fall_back = status.annotations.get(labels.MESSAGE_POLICY) == "FallbackToLogsOnError"
    if not message and fall_back and status.exit_code != 0 and status.log_path:
        text = _tail(Path(status.log_path), LOG_BYTES)
        # CRI log lines are `time stream tag text`; the tag P marks a partial line, whose rest may be missing.
        lines = [line.split(" ", 3)[2:] for line in text.splitlines() if line.count(" ") >= 3]
        pieces = [piece if tag.startswith("P") else f"{piece}\n" for tag, piece in lines[-LOG_MESSAGE_LINES:]]
        message = "".join(pieces)[-LOG_MESSAGE_LIMIT:]
    return ": ".join(filter(None, (status.message, message)))


def _tail(path: Path, limit: int) -> str:
    try:
        with os.fdopen(open_no_symlinks(path, labels.OWN_PARTS, os.O_RDONLY | os.O_NONBLOCK), "rb") as file:
            file.seek(max(0, file.seek(0, 2) - limit))
            return file.read(limit).decode(errors="replace")
    except OSError:
        return ""
