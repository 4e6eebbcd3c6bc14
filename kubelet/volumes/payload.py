"""The files of configMap, secret, downwardAPI and projected volumes: path -> FileProjection. Pure."""

from collections.abc import Mapping, Sequence

from kubelet.containers import env
from kubelet.containers.config_inputs import ConfigError, ConfigObjects, NodeProperties, ObjectKey
from kubelet.containers.env import field_value, resource_value
from kubelet.containers.security import run_as_user
from kubelet.pod import ConfigMapVolume, DownwardVolume, Pod, ProjectedSource, Volume
from kubelet.volumes.atomic_writer import File


class VolumeError(Exception):
    """The volume cannot be set up now; the text is that of the FailedMount event."""


class VolumePendingError(VolumeError):
    """The volume is waiting for another component. An event is only recorded if this persists."""


class NotAttachedError(VolumePendingError):
    """The attach/detach controller and the CSI attacher have not attached the volume yet."""


class AttachSlotsFullError(NotAttachedError):
    """The driver cannot attach one more volume to this node now."""


class AttachLimitError(VolumeError):
    """The node has been at its volume attach limit for too long: the pod must run elsewhere."""


def is_payload_volume(volume: Volume) -> bool:
    return any(s is not None for s in (volume.configMap, volume.secret, volume.projected, volume.downwardAPI))


def _sources(volume: Volume) -> Sequence[ProjectedSource]:
    """Returns a volume's projection sources; a configMap, secret or downwardAPI volume has exactly one."""
    if volume.projected is not None:
        return volume.projected.sources or ()
    return (ProjectedSource(configMap=volume.configMap, secret=volume.secret, downwardAPI=volume.downwardAPI),)


def named_objects(pod: Pod) -> set[ObjectKey]:
    """Returns the ConfigMaps and Secrets that the pod needs: for the volumes it uses, and for its containers'
    environment.
    """
    sources, namespace = [one for volume in pod.used_volumes() for one in _sources(volume)], pod.metadata.namespace
    found = {("configmaps", namespace, one.configMap.name) for one in sources if one.configMap is not None}
    found |= {("secrets", namespace, one.secret.secretName or one.secret.name) for one in sources if one.secret}
    return found.union(*(env.named_objects(pod, container) for container in pod.all_containers()))


def volume_payload(
    pod: Pod,
    volume: Volume,
    *,
    objects: ConfigObjects,
    granted: Mapping[int, Mapping[str, bytes]],
    node: NodeProperties,
    pod_ips: tuple[str, ...] = (),
) -> dict[str, File]:
    """Returns the files of a configMap, secret, downwardAPI or projected volume, by path.

    `credentials` holds the credential files of a projected volume, by source index.
    """
    mode = volume.projected.defaultMode if volume.projected is not None else None
    out: dict[str, File] = {}
    for place, source in enumerate(_sources(volume)):
        if source.configMap is not None:
            out |= _object(source.configMap, "configmap", source.configMap.name, objects.config_maps, mode)
        if source.secret is not None:
            name = source.secret.secretName or source.secret.name
            out |= _object(source.secret, "secret", name, objects.secrets, mode)
        if source.downwardAPI is not None:
            out |= _downward(pod, source.downwardAPI, mode, node, pod_ips)
        out |= {path: _private_file(pod, content, mode) for path, content in granted.get(place, {}).items()}
    return out


def _file(content: bytes, *modes: int | None) -> File:
    """Returns a file with the first of `modes` that is not None, or 0644."""
    return File(content, next((mode for mode in modes if mode is not None), 0o644))


def _object(
    source: ConfigMapVolume, kind: str, name: str, table: Mapping[str, Mapping[str, bytes] | None], mode: int | None
) -> dict[str, File]:
    data = table.get(name)
    if data is None:
        if source.optional:
            return {}
        raise VolumeError(f'{kind} "{name}" not found')
    if not source.items:
        return {key: _file(value, source.defaultMode, mode) for key, value in data.items()}
    out: dict[str, File] = {}
    for item in source.items:
        if item.key in data:
            out[item.path] = _file(data[item.key], item.mode, source.defaultMode, mode)
        elif not source.optional:
            if kind == "secret":
                raise VolumeError(f"references non-existent secret key: {item.key}")
            raise VolumeError(f"configmap references non-existent config key: {item.key}")
    return out


def _downward(
    pod: Pod, source: DownwardVolume, mode: int | None, node: NodeProperties, pod_ips: tuple[str, ...]
) -> dict[str, File]:
    out: dict[str, File] = {}
    for item in source.items or ():
        try:
            if item.fieldRef is not None:
                text = field_value(pod, item.fieldRef, node, pod_ips)
            elif item.resourceFieldRef is not None:
                text = resource_value(pod, pod.spec.containers[0], item.resourceFieldRef, node)
            else:
                continue
        except ConfigError as error:
            raise VolumeError(str(error)) from error
        out[item.path] = _file(text.encode(), item.mode, source.defaultMode, mode)
    return out


def _private_file(pod: Pod, content: bytes, mode: int | None) -> File:
    """Returns a credential file, restricted to the containers' common runAsUser or the fsGroup if there is one."""
    users = {run_as_user(pod, container) for container in pod.members}
    owner = users.pop() if len(users) == 1 else None
    if owner is None and pod.spec.securityContext.fsGroup is None:
        return _file(content, mode)
    return File(content, 0o600, uid=owner)
