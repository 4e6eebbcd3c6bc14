"""Validation of fields for Windows nodes: users, credentials, and host processes."""

import re
from collections.abc import Iterable

from apimachinery import Obj
from apimachinery.fields import Errors, Path, forbidden, invalid

_MAX_CREDENTIAL_BYTES = 64 * 1024

_NETBIOS = re.compile(r'[^\x00-\x1f\x7f\\/:*?"<>|.][^\x00-\x1f\x7f\\/:*?"<>|]{0,14}')
_USER = re.compile(r'[^\x00-\x1f\x7f"/\\:;|=,+*?<>@\[\]]+')
_LABEL = r"[a-zA-Z0-9](?:[a-zA-Z0-9-]{0,61}[a-zA-Z0-9])?"
_DOMAIN = re.compile(rf"{_LABEL}(?:\.{_LABEL})*")
_NOT_HERE = "cannot be set for a windows pod"
#: Linux fields of pods and containers, in upstream's order; some fields of pods are outside the securityContext.
_BESIDE_CONTEXT = frozenset(("hostUsers", "hostPID", "hostIPC", "shareProcessNamespace"))
_MEANS_NOTHING_EMPTY = frozenset(("hostPID", "hostIPC", "sysctls"))
_LINUX_POD_FIELDS = (
    *("appArmorProfile", "seLinuxOptions", "hostUsers", "hostPID", "hostIPC", "seccompProfile", "fsGroup"),
    *("fsGroupChangePolicy", "sysctls", "shareProcessNamespace", "runAsUser", "runAsGroup", "supplementalGroups"),
    *("supplementalGroupsPolicy", "seLinuxChangePolicy"),
)
_LINUX_CONTAINER_FIELDS = (
    *("appArmorProfile", "seLinuxOptions", "seccompProfile", "capabilities", "readOnlyRootFilesystem", "privileged"),
    *("allowPrivilegeEscalation", "procMount", "runAsUser", "runAsGroup"),
)


def options(given: Obj, path: Path) -> Errors:
    """Checks `windowsOptions` in the context of a pod or a container."""
    credentials, user = given.get("gmsaCredentialSpec"), given.get("runAsUserName")
    if credentials is not None and not 0 < len(credentials.encode()) <= _MAX_CREDENTIAL_BYTES:
        yield invalid(path.child("gmsaCredentialSpec"), credentials, "must have 1 byte to 64 KiB")
    if user is not None and not _is_user(user):
        yield invalid(path.child("runAsUserName"), user, r"must be a name of at most 104 characters, or DOMAIN\NAME")


def _is_user(text: str) -> bool:
    r"""Whether this is `USER` or `DOMAIN\USER`."""
    domain, backslash, user = text.rpartition("\\")
    is_domain = len(domain.encode()) < 256 and (_NETBIOS.fullmatch(domain) or _DOMAIN.fullmatch(domain))
    is_user = _USER.fullmatch(user) and len(user.encode()) <= 104 and user.strip(". ")
    return bool(is_user and (is_domain or not backslash))


def host_processes(spec: Obj, containers: Iterable[tuple[Obj, Path]], path: Path) -> Errors:
    """Validates that either all containers of a pod are HostProcess containers, with hostNetwork, or none."""
    of_pod = _host_process(spec)
    count = on_host = 0
    for container, place in containers:
        own = _host_process(container)
        if of_pod is not None and own is not None and own != of_pod:
            detail = f"pod hostProcess value must be identical if both are specified, was {str(of_pod).lower()}"
            yield invalid(place.child("securityContext", "windowsOptions", "hostProcess"), own, detail)
        count += 1
        on_host += bool(of_pod if own is None else own)
    if not on_host:
        return
    if on_host != count:
        detail = "If pod contains any hostProcess containers then all containers must be HostProcess containers"
        yield invalid(path, "", detail)
    if not spec.get("hostNetwork"):
        detail = "hostNetwork must be true if pod contains any hostProcess containers"
        yield invalid(path.child("hostNetwork"), False, detail)


def forbidden_fields(spec: Obj, containers: Iterable[tuple[Obj, Path]], path: Path) -> Errors:
    """Rejects Linux-only fields in a Windows pod."""
    context = spec.get("securityContext") or {}
    for field in _LINUX_POD_FIELDS:
        holder, place = (spec, path) if field in _BESIDE_CONTEXT else (context, path.child("securityContext"))
        value = holder.get(field)
        if value is not None and (value or field not in _MEANS_NOTHING_EMPTY):
            yield forbidden(place.child(field), _NOT_HERE)
    for container, place in containers:
        context = container.get("securityContext") or {}
        place = place.child("securityContext")
        yield from [
            forbidden(place.child(field), _NOT_HERE)
            for field in _LINUX_CONTAINER_FIELDS
            if context.get(field) is not None
        ]


def _host_process(around: Obj) -> bool | None:
    return ((around.get("securityContext") or {}).get("windowsOptions") or {}).get("hostProcess")
