"""Short functions to write pods, and the state that the runtime reports for them."""

from typing import Any

from kubelet.containers.config import container_hash
from kubelet.pod import Container, Pod, pod_from_dict
from kubelet.runtime_state import ContainerState, RuntimeContainer, RuntimePod, RuntimeSandbox

UID = "uid-1"


def make_pod(
    *names: str,
    init: tuple[str, ...] = (),
    sidecars: tuple[str, ...] = (),
    policy: str = "Always",
    extra: dict[str, dict[str, Any]] | None = None,
    status: dict[str, Any] | None = None,
    **spec: Any,
) -> Pod:
    extra = extra or {}
    names = names or ("a",)
    if not any("volumeDevices" in more for more in extra.values()):  # the first container uses all volumes
        mounts = [{"name": volume["name"], "mountPath": f"/{volume['name']}"} for volume in spec.get("volumes") or ()]
        extra = {**extra, names[0]: {"volumeMounts": mounts or None, **extra.get(names[0], {})}}

    def build(name: str, **more: Any) -> dict[str, Any]:
        return {"name": name, "image": f"{name}:1", **more, **extra.get(name, {})}

    inits = [build(n, **({"restartPolicy": "Always"} if n in sidecars else {})) for n in init]
    return pod_from_dict(
        {
            "metadata": {"name": "web", "namespace": "default", "uid": UID, "generation": 1},
            "spec": {"containers": [build(n) for n in names], "initContainers": inits, "restartPolicy": policy, **spec},
            "status": status or {},
        }
    )


def sandbox(ready: bool = True, attempt: int = 0, **more: Any) -> RuntimeSandbox:
    values: dict[str, Any] = {"ips": ("10.0.0.5",)} | more
    return RuntimeSandbox(id=f"sb{attempt}", ready=ready, attempt=attempt, **values)


def seen(pod: Pod, *containers: RuntimeContainer, sandboxes: tuple[RuntimeSandbox, ...] | None = None) -> RuntimePod:
    return RuntimePod(uid=pod.uid, sandboxes=(sandbox(),) if sandboxes is None else sandboxes, containers=containers)


def _make(pod: Pod, name: str, state: ContainerState, attempt: int, **more: Any) -> RuntimeContainer:
    container: Container | None = pod.container(name)
    assert container is not None
    values: dict[str, Any] = {
        "sandbox_id": "sb0",
        "spec_hash": container_hash(container),
        "image": container.image,
    } | more
    return RuntimeContainer(id=f"{name}-{attempt}", name=name, state=state, attempt=attempt, **values)


def running(pod: Pod, name: str, attempt: int = 0, **more: Any) -> RuntimeContainer:
    return _make(pod, name, ContainerState.RUNNING, attempt, started_at=100.0, **more)


def created(pod: Pod, name: str, attempt: int = 0, **more: Any) -> RuntimeContainer:
    return _make(pod, name, ContainerState.CREATED, attempt, **more)


def exited(pod: Pod, name: str, code: int = 0, attempt: int = 0, at: float = 200.0, **more: Any) -> RuntimeContainer:
    return _make(pod, name, ContainerState.EXITED, attempt, exit_code=code, started_at=100.0, finished_at=at, **more)


def unknown(pod: Pod, name: str) -> RuntimeContainer:
    return _make(pod, name, ContainerState.UNKNOWN, 0)
