"""Converts records to CRI messages, and filters lists."""

import signal
from collections.abc import Mapping
from typing import Any

from cri_shim.records import ContainerRecord, SandboxRecord
from skiff_pb.cri import runtime_pb2 as cri


def sandbox_item(record: SandboxRecord, live: bool) -> cri.PodSandbox:
    config = record.pod_config()
    return cri.PodSandbox(
        id=record.id,
        metadata=config.metadata,
        state=cri.SANDBOX_READY if live and not record.stopped else cri.SANDBOX_NOTREADY,
        created_at=record.created_at,
        labels=config.labels,
        annotations=config.annotations,
        runtime_handler=record.runtime_handler,
    )


def sandbox_status(record: SandboxRecord, live: bool) -> cri.PodSandboxStatus:
    common_fields = {field.name: value for field, value in sandbox_item(record, live).ListFields()}
    status = cri.PodSandboxStatus(**common_fields)
    status.linux.namespaces.options.CopyFrom(record.pod_config().linux.security_context.namespace_options)
    status.network.SetInParent()
    if record.ips and not record.stopped:
        status.network.ip = record.ips[0]
        status.network.additional_ips.extend(cri.PodIP(ip=address) for address in record.ips[1:])
    return status


def container_item(record: ContainerRecord) -> cri.Container:
    config = record.container_config()
    return cri.Container(
        id=record.id,
        pod_sandbox_id=record.sandbox_id,
        metadata=config.metadata,
        image=config.image,
        image_ref=record.image_ref,
        image_id=record.image_id,
        state=record.state,
        created_at=record.created_at,
        labels=config.labels,
        annotations=config.annotations,
    )


def container_status(record: ContainerRecord) -> cri.ContainerStatus:
    config = record.container_config()
    reason = record.reason
    if record.finished_at and not reason:
        reason = "OOMKilled" if record.oom_killed else "Error" if record.exit_code else "Completed"
    signals: dict[str, Any] = dict(cri.Signal.items())
    status = cri.ContainerStatus(
        id=record.id,
        metadata=config.metadata,
        state=record.state,
        created_at=record.created_at,
        started_at=record.started_at,
        finished_at=record.finished_at,
        exit_code=record.exit_code,
        image=cri.ImageSpec(image=config.image.user_specified_image or config.image.image),
        image_ref=record.image_ref,
        image_id=record.image_id,
        reason=reason,
        message=record.message,
        labels=config.labels,
        annotations=config.annotations,
        mounts=config.mounts,
        log_path=record.log_path,
        stop_signal=signals.get(record.stop_signal.replace("+", "PLUS").replace("-", "MINUS"), cri.RUNTIME_DEFAULT),
    )
    status.resources.linux.CopyFrom(config.linux.resources)
    user = status.user.linux
    user.uid = record.uid
    user.gid = record.gid
    user.supplemental_groups.extend(record.groups)
    return status


def signal_number(text: str) -> int:
    """Parses a signal such as `SIGTERM`, `TERM`, `15` or `SIGRTMIN+3` to its number. Raises ValueError."""
    text = text.strip().upper()
    if text.isdigit():
        return int(text)
    name = text if text.startswith("SIG") else f"SIG{text}"
    for base, start in (("SIGRTMIN", int(signal.SIGRTMIN)), ("SIGRTMAX", int(signal.SIGRTMAX))):
        rest = name.removeprefix(base).replace("PLUS", "+").replace("MINUS", "-")
        if name.startswith(base) and rest[:1] in ("", "+", "-"):
            return start + int(rest or "0")
    try:
        return int(signal.Signals[name])
    except KeyError:
        raise ValueError(f"{text!r} is not a signal") from None


def labels_match(labels: Mapping[str, str], selector: Mapping[str, str]) -> bool:
    return all(labels.get(name) == value for name, value in selector.items())


def matches_filter(
    item: cri.PodSandbox | cri.Container, item_filter: cri.PodSandboxFilter | cri.ContainerFilter
) -> bool:
    """Returns whether a sandbox or container matches a CRI filter: ID prefix, state and labels."""
    in_state = not item_filter.HasField("state") or item.state == item_filter.state.state
    return item.id.startswith(item_filter.id) and in_state and labels_match(item.labels, item_filter.label_selector)
