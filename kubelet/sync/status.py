"""Generates the whole pod status from the pod's spec and the runtime's report. Pure; the worker decides whether it must
be sent.

`generate_status` returns the JSON object for pod.status. Container states follow three sources in this order: the
runtime's latest attempt, the worker's waiting reasons (back-offs, image and config errors), and the pod's stage.
"""

import json
from collections.abc import Sequence
from operator import itemgetter

from apimachinery import Obj, timestamps
from kubelet.containers.config_inputs import ConfigError, is_recursive_read_only
from kubelet.containers.resources import parsed_resources, pod_total, resources_text
from kubelet.pod import Container, Mount, Pod
from kubelet.runtime_state import RuntimeContainer, State
from kubelet.sync.conditions import StatusInputs, incomplete, pod_conditions
from kubelet.sync.plan import RESTARTING, is_outdated, killed_by_pod_restart, restarted_at, should_restart

LOST = {
    "exitCode": 137,
    "reason": "ContainerStatusUnknown",
    "message": "The container could not be located when the pod was terminated",
}


def known_status(pod: Pod, ours: Obj) -> Obj:
    """Merges the kubelet's latest status, which the watch may not reflect yet, with other writers' conditions."""
    current = {c["type"]: c for c in pod.status.get("conditions") or ()}
    gates = {g.conditionType for g in pod.spec.readinessGates or ()}
    conditions = {c["type"]: c for c in ours.get("conditions") or ()}
    mine = [current.get(kind, c) if kind in gates else c for kind, c in conditions.items()]
    others = [c for kind, c in current.items() if kind not in conditions]
    return {**pod.status, **ours, "conditions": [*mine, *others]}


def generate_status(given: StatusInputs) -> Obj:
    pod, verdict = given.pod, given.verdict
    is_ending = verdict is not None and bool(given.seen.running)
    statuses = [_container_status(given, c, "container") for c in pod.spec.containers]
    inits = [_container_status(given, c, "init") for c in pod.spec.initContainers or ()]
    ephemeral = [_container_status(given, c, "ephemeral") for c in pod.spec.ephemeralContainers or ()]
    if given.terminal and not given.seen.running:
        _end_unstarted(given, inits, statuses)
    if pod.has_ended:
        phase = pod.status["phase"]
    else:
        phase = "Failed" if verdict else _phase(given, inits, statuses)
    pod_resources = _pod_level_resources(pod)
    is_resizing = _is_resizing(given, pod_resources)
    if is_resizing and "resources" in pod.status:
        pod_resources["resources"] = pod.status["resources"]
    # Delay the terminal phase until all containers have exited, or the pod's resources, volumes or work could be
    # reassigned.
    reported_phase = pod.status.get("phase", "Pending") if is_ending else phase
    status: Obj = {"phase": reported_phase, "qosClass": given.qos_class}
    if pod.metadata.generation:
        status["observedGeneration"] = pod.metadata.generation
    status["conditions"] = pod_conditions(given, phase, inits, statuses, resizing=is_resizing)
    for key in ("reason", "message"):
        if value := (getattr(verdict, key) if verdict and not is_ending else "") or pod.status.get(key):
            status[key] = value
    status.update(_addresses(given))
    status.update(pod_resources)
    status["startTime"] = pod.status.get("startTime") or timestamps.format(given.now)
    status["containerStatuses"] = sorted(statuses, key=itemgetter("name"))
    if inits:
        status["initContainerStatuses"] = inits
    if ephemeral:
        status["ephemeralContainerStatuses"] = ephemeral
    for kept in ("nominatedNodeName", "resize", "resourceClaimStatuses", "extendedResourceClaimStatus"):
        if kept in pod.status:
            status[kept] = pod.status[kept]
    return status


def _pod_level_resources(pod: Pod) -> Obj:
    """Returns the pod-level `resources` and `allocatedResources` status fields once resizing is done (KEP-5419)."""
    limits, requests = (
        {resource: str(amount) for resource, amount in total.items()}
        for total in (pod_total(pod, "limits"), pod_total(pod, "requests"))
    )
    out: Obj = {}
    if limits or requests:
        out["resources"] = {name: table for name, table in (("limits", limits), ("requests", requests)) if table}
    if requests:
        out["allocatedResources"] = requests
    return out


def _addresses(given: StatusInputs) -> Obj:
    pod, sandbox, hosts = given.pod, given.seen.sandbox, given.host_ips
    sandbox_ips = sandbox.ips if sandbox is not None else ()
    ips = hosts if pod.spec.hostNetwork else sandbox_ips
    out: Obj = {"hostIP": hosts[0], "hostIPs": [{"ip": ip} for ip in hosts]} if hosts else {}
    if ips:
        out |= {"podIP": ips[0], "podIPs": [{"ip": ip} for ip in ips]}
    elif not pod.spec.hostNetwork and given.terminal and pod.status.get("podIP"):
        # A finished pod keeps its address in the status until it is deleted, as clients expect.
        out |= {"podIP": pod.status["podIP"], "podIPs": pod.status.get("podIPs", [])}
    return out


def _container_status(given: StatusInputs, container: Container, kind: str) -> Obj:
    attempts = given.seen.attempts(container.name)
    last = attempts[0] if attempts else None
    key = {
        "container": "containerStatuses",
        "init": "initContainerStatuses",
        "ephemeral": "ephemeralContainerStatuses",
    }[kind]
    old: Obj = next((s for s in given.pod.status.get(key) or () if s.get("name") == container.name), {})
    status: Obj = {"name": container.name, "image": container.image, "imageID": "", "restartCount": 0}
    status |= {"ready": False, "started": False}
    if last is None:
        status["restartCount"] = old.get("restartCount", 0)
        status["state"] = {"waiting": _waiting(given, container)}
        if given.terminal and old.get("state", {}).get("terminated"):
            return old
        status["lastState"] = old.get("lastState") or {}
    else:
        status["image"] = last.image or container.image
        status["imageID"] = last.image_id
        status["containerID"] = f"{given.runtime_name}://{last.id}"
        status["restartCount"] = last.attempt
        status["state"] = _state(given, last)
        status["lastState"] = _last_state(given, attempts[1:], old, last)
        restarts = kind != "ephemeral" and is_outdated(last, restarted_at(given.pod, given.seen))
        if container.name in given.waiting and last.state != State.RUNNING and not given.terminal:
            ended = status["state"].get("terminated")
            # After a failed postStart hook, a container may stay as it is.
            if ended is None or _starts_again(given.pod, container, ended):
                if ended is not None:
                    status["lastState"] = status["state"]
                status["state"] = {"waiting": _waiting(given, container)}
        elif last.state == State.EXITED and not given.terminal and restarts:
            status["lastState"] = status["state"]
            status["state"] = {"waiting": {"reason": RESTARTING, "message": "another container restarts the pod"}}
        if last.user is not None:
            uid, gid, groups = last.user
            status["user"] = {"linux": {"uid": uid, "gid": gid, "supplementalGroups": list(groups)}}
        _add_readiness(given, container, kind, last, status)
        if container.resources.requests:
            status["allocatedResources"] = dict(container.resources.requests)
        if resources := _resources(given, container, last):
            status["resources"] = parsed_resources(resources)
    if container.name in given.devices:
        status["allocatedResourcesStatus"] = given.devices[container.name]
    if container.volumeMounts:
        status["volumeMounts"] = [_mount_status(m, given.recursive_read_only) for m in container.volumeMounts]
        images = json.loads(last.volume_images) if last is not None and last.volume_images else {}
        for mount in status["volumeMounts"] if images else ():  # dropped by the apiserver if its feature gate is off
            if mount["name"] in images:
                mount["volumeStatus"] = {"image": {"imageRef": images[mount["name"]]}}
    return status


def _add_readiness(given: StatusInputs, container: Container, kind: str, last: RuntimeContainer, status: Obj) -> None:
    running = last.state == State.RUNNING
    if kind == "init" and not container.is_sidecar:
        status["started"] = running
        status["ready"] = "terminated" in status["state"] and last.state == State.EXITED and last.exit_code == 0
        return
    started = running and (container.startupProbe is None or last.id in given.probed.started)
    status["started"] = started
    if kind != "ephemeral":
        status["ready"] = started and (container.readinessProbe is None or last.id in given.probed.ready)


def _resources(given: StatusInputs, container: Container, last: RuntimeContainer) -> str:
    """Returns the container's actual resources, which differ from the spec during a resize."""
    if last.state != State.RUNNING:
        return resources_text(container)
    return given.resized.get(last.id) or last.resources or resources_text(container)


def _is_resizing(given: StatusInputs, whole: Obj) -> bool:
    """Returns whether a resize is in progress. `pod_resources` is the result of `_pod_level_resources`."""
    pairs = [(container, given.seen.latest(container.name)) for container in given.pod.members]
    running = [(one, last) for one, last in pairs if last is not None and last.state == State.RUNNING]
    if given.resize_pending and running:
        # After a restart of the kubelet, only the earlier status tells whether there is something to do.
        known = given.pod.status.get("resources")
        if given.resize_error or (known is not None and known != whole.get("resources")):
            return True
    return any(_resources(given, one, last) != resources_text(one) for one, last in running)


def _mount_status(mount: Mount, able: bool) -> Obj:
    out: Obj = {"name": mount.name, "mountPath": mount.mountPath}
    if mount.readOnly:
        out["readOnly"] = True
        try:
            out["recursiveReadOnly"] = "Enabled" if is_recursive_read_only(mount, able) else "Disabled"
        except ConfigError:  # the same error keeps the container from starting
            out["recursiveReadOnly"] = "Disabled"
    return out


def _waiting(given: StatusInputs, container: Container) -> Obj:
    known = given.waiting.get(container.name)
    if known is not None:
        return {"reason": known.reason, "message": known.message} if known.message else {"reason": known.reason}
    return {"reason": "PodInitializing" if given.pod.spec.initContainers else "ContainerCreating"}


def _end_unstarted(given: StatusInputs, inits: Sequence[Obj], statuses: Sequence[Obj]) -> None:
    """Marks containers of a terminal pod that never started as terminated, unless init containers still blocked
    them.
    """
    begun = [at for at, one in enumerate(inits) if "waiting" not in one["state"] or one["lastState"]]
    known = (c for c in given.pod.status.get("conditions") or () if c["type"] == "Initialized")
    is_due = any(c["status"] == "True" for c in known) or not incomplete(given.pod, inits, statuses)
    for status in (*inits[: max(begun, default=0) + 1], *(statuses if is_due else ())):
        if "terminated" not in status["state"]:
            status["state"] = {"terminated": LOST}


def _state(given: StatusInputs, seen: RuntimeContainer) -> Obj:
    if seen.state == State.RUNNING:
        return {"running": {"startedAt": timestamps.format(seen.started_at)}}
    if seen.state == State.EXITED:
        return {"terminated": _terminated(given, seen)}
    if seen.state == State.UNKNOWN:
        return {"terminated": LOST}
    return {"waiting": {"reason": "ContainerCreating"}}


def _terminated(given: StatusInputs, seen: RuntimeContainer) -> Obj:
    reason = seen.reason or ("Completed" if seen.exit_code == 0 else "Error")
    container = given.pod.container(seen.name)
    if container is not None and killed_by_pod_restart(container, seen, restarted_at(given.pod, given.seen)):
        reason = RESTARTING
    out: Obj = {
        "exitCode": seen.exit_code,
        "reason": reason,
        "startedAt": timestamps.format(seen.started_at),  # 1970 if it never ran, as upstream
        "finishedAt": timestamps.format(seen.finished_at),
        "containerID": f"{given.runtime_name}://{seen.id}",
    }
    if seen.message:  # a pod's termination messages share 12 KiB
        out["message"] = seen.message.encode()[: (12 << 10) // len(given.pod.all_containers())].decode(errors="ignore")
    return out


def _last_state(given: StatusInputs, earlier: Sequence[RuntimeContainer], old: Obj, last: RuntimeContainer) -> Obj:
    if (ended := next((seen for seen in earlier if seen.state == State.EXITED), None)) is not None:
        return {"terminated": _terminated(given, ended)}
    state = old.get("state") or {}
    # The runtime may have lost the last container.
    is_other = "terminated" in state and old.get("containerID") != f"{given.runtime_name}://{last.id}"
    return (state if is_other else old.get("lastState") or {}) if last.attempt else {}


def _starts_again(pod: Pod, container: Container, ended: Obj) -> bool:
    return ended.get("reason") == RESTARTING or should_restart(pod, container, ended["exitCode"])


def _end(status: Obj) -> Obj | None:
    """Returns the `terminated` state from `state` or `lastState`; None if there is none."""
    return status["state"].get("terminated") or (status.get("lastState") or {}).get("terminated")


def _has_begun(given: StatusInputs) -> bool:
    """Returns whether a regular container has started in the current sandbox since the last pod restart."""
    seen, since = given.seen, restarted_at(given.pod, given.seen)
    places = ("", seen.sandbox.id) if seen.sandbox is not None else {one.sandbox_id for one in seen.containers}
    attempts = [one for container in given.pod.spec.containers for one in seen.attempts(container.name)]
    return any(
        one.state is not State.CREATED and one.sandbox_id in places and not is_outdated(one, since) for one in attempts
    )


def _phase(given: StatusInputs, inits: Sequence[Obj], statuses: Sequence[Obj]) -> str:
    pod, initialized = given.pod, _has_begun(given) or not incomplete(given.pod, inits, ())
    steps = list(zip(pod.spec.initContainers or (), inits, strict=True))
    for container, status in steps if not initialized else ():
        if container.is_sidecar:
            continue
        if "running" in status["state"]:
            return "Pending"
        if (end := _end(status)) is not None and end["exitCode"] != 0:
            return "Pending" if _starts_again(pod, container, end) and not given.terminal else "Failed"
    # A pod whose containers are done counts as running while its sidecars run.
    lasting = [*(status for container, status in steps if container.is_sidecar), *statuses]
    running = any("running" in status["state"] for status in lasting)
    idle = [
        (container, _end(status))
        for container, status in zip(pod.spec.containers, statuses, strict=True)
        if "running" not in status["state"]
    ]
    succeeded = all(end is not None and end["exitCode"] == 0 for _, end in idle)
    if not given.terminal or running:
        if not initialized or any(end is None for _, end in idle):
            return "Pending"
        if running or any(end is not None and _starts_again(pod, container, end) for container, end in idle):
            return "Running"
    return "Succeeded" if succeeded else "Failed"
