"""Containers, volumes and other parts that pods and pod templates share."""

from collections.abc import Sequence

from apimachinery import Obj
from skiff.ctl.describe.sections import (
    NONE,
    field_lines,
    format_time,
    join_or_none,
    list_lines,
    map_lines,
    quantity_lines,
)


def template_lines(template: Obj) -> list[str]:
    """Returns the lines of the "Pod Template" section in a workload's `describe` output."""
    metadata = template.get("metadata") or {}
    spec = template.get("spec") or {}
    lines = ["Pod Template:", *map_lines("Labels:", metadata.get("labels"), indent="  ")]
    if metadata.get("annotations"):
        lines += map_lines("Annotations:", metadata["annotations"], ": ", indent="  ")
    lines += field_lines(spec, {"serviceAccountName": "Service Account"}, "  ")
    if spec.get("initContainers"):
        lines += container_lines("Init Containers", spec["initContainers"], (), "  ")
    lines += container_lines("Containers", spec.get("containers") or (), (), "  ")
    lines += volume_lines(spec.get("volumes") or (), "  ")
    lines += map_lines("Node-Selectors:", spec.get("nodeSelector"), indent="  ")
    return lines + toleration_lines(spec.get("tolerations") or (), "  ")


def container_lines(title: str, items: Sequence[Obj], statuses: Sequence[Obj], indent: str = "") -> list[str]:
    by_name = {container["name"]: container for container in statuses}
    lines = [f"{indent}{title}:"]
    for container in items:
        lines.append(f"{_name_indent(indent)}{container['name']}:")
        lines += _container(container, by_name.get(container["name"]), "    ")
    return lines


def _name_indent(indent: str) -> str:
    """Names are indented by two; within a template, which is indented itself, by three."""
    return indent + " " if indent else "  "


def _container(container: Obj, status: Obj | None, indent: str) -> list[str]:
    lines = [f"{indent}Image:\t{container.get('image', '')}"]
    if status is not None:
        lines.insert(0, f"{indent}Container ID:\t{status.get('containerID', '')}")
        lines.append(f"{indent}Image ID:\t{status.get('imageID', '')}")
    ports = container.get("ports") or ()
    label = "Ports" if len(ports) > 1 else "Port"
    lines.append(f"{indent}{label}:\t{join_or_none(_port(port, 'containerPort') for port in ports)}")
    lines.append(f"{indent}Host {label}:\t{join_or_none(_port(port, 'hostPort') for port in ports)}")
    for name in ("command", "args"):
        if container.get(name):
            lines.append(f"{indent}{name.capitalize()}:")
            lines += [f"{indent}  {line}" for part in container[name] for line in part.split("\n")]
    if status is not None:
        lines += _state("State", status.get("state") or {}, indent)
        if (status.get("lastState") or {}).get("terminated"):
            lines += _state("Last State", status["lastState"], indent)
        lines.append(f"{indent}Ready:\t{status.get('ready', False)}")
        lines.append(f"{indent}Restart Count:\t{status.get('restartCount', 0)}")
    resources = container.get("resources") or {}
    lines += quantity_lines("Limits", resources.get("limits"), indent)
    lines += quantity_lines("Requests", resources.get("requests"), indent)
    for name in ("liveness", "readiness", "startup"):
        if probe := container.get(f"{name}Probe"):
            lines.append(f"{indent}{name.capitalize()}:\t{format_probe(probe)}")
    lines += _environment(container, indent)
    mounts = container.get("volumeMounts") or ()
    lines.append(f"{indent}Mounts:{'' if mounts else chr(9) + NONE}")
    for mount in sorted(mounts, key=lambda mount: str(mount["mountPath"])):
        path = f",path={mount['subPath']!r}".replace("'", '"') if mount.get("subPath") else ""
        mode = "ro" if mount.get("readOnly") else "rw"
        lines.append(f"{indent}  {mount['mountPath']} from {mount['name']} ({mode}{path})")
    return lines


def _port(port: Obj, key: str) -> str:
    name = f" ({port['name']})" if port.get("name") else ""
    return f"{port.get(key, 0)}/{port.get('protocol', 'TCP')}{name}"


def _state(title: str, state: Obj, indent: str) -> list[str]:
    if running := state.get("running"):
        return [f"{indent}{title}:\tRunning", f"{indent}  Started:\t{format_time(running.get('startedAt'))}"]
    if terminated := state.get("terminated"):
        lines = [f"{indent}{title}:\tTerminated"]
        lines += field_lines(terminated, {"reason": "Reason", "message": "Message"}, f"{indent}  ")
        lines.append(f"{indent}  Exit Code:\t{terminated.get('exitCode', 0)}")
        lines += field_lines(terminated, {"signal": "Signal"}, f"{indent}  ")
        lines.append(f"{indent}  Started:\t{format_time(terminated.get('startedAt'))}")
        return [*lines, f"{indent}  Finished:\t{format_time(terminated.get('finishedAt'))}"]
    return [f"{indent}{title}:\tWaiting", *field_lines(state.get("waiting") or {}, {"reason": "Reason"}, f"{indent}  ")]


def format_probe(probe: Obj) -> str:
    """Formats a container probe as `kubectl describe` does, for example `http-get http://:8080/healthz delay=0s
    timeout=1s period=10s #success=1 #failure=3`.
    """
    timing = (
        f"delay={probe.get('initialDelaySeconds', 0)}s timeout={probe.get('timeoutSeconds', 1)}s "
        f"period={probe.get('periodSeconds', 10)}s #success={probe.get('successThreshold', 1)} "
        f"#failure={probe.get('failureThreshold', 3)}"
    )
    if http_get := probe.get("httpGet"):
        scheme = str(http_get.get("scheme") or "HTTP").lower()
        path = str(http_get.get("path") or "")
        return f"http-get {scheme}://{http_get.get('host', '')}:{http_get.get('port')}/{path.lstrip('/')} {timing}"
    if exec_action := probe.get("exec"):
        return f"exec [{' '.join(exec_action.get('command') or ())}] {timing}"
    if tcp_socket := probe.get("tcpSocket"):
        return f"tcp-socket {tcp_socket.get('host', '')}:{tcp_socket.get('port')} {timing}"
    if grpc := probe.get("grpc"):
        return f"grpc <pod>:{grpc.get('port')} {grpc.get('service', '')} {timing}"
    return f"unknown {timing}"


def _environment(container: Obj, indent: str) -> list[str]:
    lines = []
    if container.get("envFrom"):
        lines.append(f"{indent}Environment Variables from:")
        for source in container["envFrom"]:
            kind = "ConfigMap" if source.get("configMapRef") else "Secret"
            ref = source.get("configMapRef") or source.get("secretRef") or {}
            lines.append(f"{indent}  {ref.get('name')}\t{kind}\tOptional: {str(ref.get('optional', False)).lower()}")
    if not container.get("env"):
        return [*lines, f"{indent}Environment:\t{NONE}"]
    lines.append(f"{indent}Environment:")
    return lines + [f"{indent}  {entry['name']}:\t{_value(entry)}" for entry in container["env"]]


def _value(entry: Obj) -> str:
    source = entry.get("valueFrom")
    if not source:
        return str(entry.get("value") or "").replace("\n", f"\n{' ' * 6}")
    if ref := source.get("fieldRef"):
        return f" ({ref.get('apiVersion', 'v1')}:{ref['fieldPath']})"
    if ref := source.get("resourceFieldRef"):
        return f" ({ref['resource']})"
    for key, kind in (("secretKeyRef", "secret"), ("configMapKeyRef", "config map")):
        if ref := source.get(key):
            optional = str(ref.get("optional", False)).lower()
            return f"<set to the key '{ref['key']}' of {kind} '{ref['name']}'>\tOptional: {optional}"
    return ""


#: What a volume of each kind is, and the fields to show, with the title where it is not the field's name.
_KINDS = {
    "hostPath": ("HostPath (bare host directory volume)", "path type=HostPathType"),
    "emptyDir": ("EmptyDir (a temporary directory that shares a pod's lifetime)", "medium sizeLimit"),
    "configMap": ("ConfigMap (a volume populated by a ConfigMap)", "name optional"),
    "secret": ("Secret (a volume populated by a Secret)", "secretName optional"),
    "persistentVolumeClaim": (
        "PersistentVolumeClaim (a reference to a PersistentVolumeClaim in the same namespace)",
        "claimName readOnly",
    ),
    "nfs": ("NFS (an NFS mount that lasts the lifetime of a pod)", "server path"),
    "downwardAPI": ("DownwardAPI (a volume populated by information about the pod)", ""),
}
_ABSENT = {"sizeLimit": "<unset>", "optional": "false", "readOnly": "false"}


def volume_lines(items: Sequence[Obj], indent: str = "") -> list[str]:
    if not items:
        return [f"{indent}Volumes:\t{NONE}"]
    lines = [f"{indent}Volumes:"]
    for volume in items:
        lines.append(f"{_name_indent(indent)}{volume['name']}:")
        lines += [f"    {line}" for line in _volume(volume)]
    return lines


def _volume(volume: Obj) -> list[str]:
    if projected := volume.get("projected"):
        lines = ["Type:\tProjected (a volume that contains injected data from multiple sources)"]
        for source in projected.get("sources") or ():
            if token := source.get("serviceAccountToken"):
                lines.append(f"TokenExpirationSeconds:\t{token.get('expirationSeconds', 3600)}")
            for key, title in (("configMap", "ConfigMapName"), ("secret", "SecretName")):
                if ref := source.get(key):
                    lines += [f"{title}:\t{ref['name']}", f"Optional:\t{str(ref.get('optional', False)).lower()}"]
            if "downwardAPI" in source:
                lines.append("DownwardAPI:\ttrue")
        return lines
    for key, (title, shown_fields) in _KINDS.items():
        if key in volume:
            values = volume[key] or {}
            lines = [f"Type:\t{title}"]
            for field, _, name in (part.partition("=") for part in shown_fields.split()):
                shown = "true" if values.get(field) is True else values.get(field) or _ABSENT.get(field, "")
                lines.append(f"{name or field[0].upper() + field[1:]}:\t{shown}")
            return lines
    return [f"Type:\t{next((key for key in volume if key != 'name'), '<unknown>')}"]


def toleration_lines(items: Sequence[Obj], indent: str = "") -> list[str]:
    texts = []
    for toleration in items:
        text = str(toleration.get("key") or "")
        if toleration.get("value"):
            text += f"={toleration['value']}"
        if toleration.get("effect"):
            text += f":{toleration['effect']}"
        if toleration.get("operator") == "Exists":
            text += " op=Exists" if text else "op=Exists"
        if toleration.get("tolerationSeconds") is not None:
            text += f" for {toleration['tolerationSeconds']}s"
        texts.append(text)
    return list_lines("Tolerations:", sorted(texts), indent)
