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
_FORBIDDEN_MESSAGE = "cannot be set for a windows pod"
#: Linux fields of pods and containers, in upstream's order; some fields of pods are outside the securityContext.
_POD_SPEC_FIELDS = frozenset(("hostUsers", "hostPID", "hostIPC", "shareProcessNamespace"))
_UNSET_IF_EMPTY = frozenset(("hostPID", "hostIPC", "sysctls"))
_LINUX_POD_FIELDS = (
    *("appArmorProfile", "seLinuxOptions", "hostUsers", "hostPID", "hostIPC", "seccompProfile", "fsGroup"),
    *("fsGroupChangePolicy", "sysctls", "shareProcessNamespace", "runAsUser", "runAsGroup", "supplementalGroups"),
    *("supplementalGroupsPolicy", "seLinuxChangePolicy"),
)
_LINUX_CONTAINER_FIELDS = (
    *("appArmorProfile", "seLinuxOptions", "seccompProfile", "capabilities", "readOnlyRootFilesystem", "privileged"),
    *("allowPrivilegeEscalation", "procMount", "runAsUser", "runAsGroup"),
)


def validate_options(windows_options: Obj, path: Path) -> Errors:
    """Checks `windowsOptions` in the context of a pod or a container."""
    credentials = windows_options.get("gmsaCredentialSpec")
    user = windows_options.get("runAsUserName")
    if credentials is not None and not 0 < len(credentials.encode()) <= _MAX_CREDENTIAL_BYTES:
        yield invalid(path.child("gmsaCredentialSpec"), credentials, "must have 1 byte to 64 KiB")
    if user is not None and not _is_valid_user_name(user):
        yield invalid(path.child("runAsUserName"), user, r"must be a name of at most 104 characters, or DOMAIN\NAME")


def _is_valid_user_name(text: str) -> bool:
    r"""Whether this is `USER` or `DOMAIN\USER`."""
    domain, backslash, user = text.rpartition("\\")
    is_domain = len(domain.encode()) < 256 and (_NETBIOS.fullmatch(domain) or _DOMAIN.fullmatch(domain))
    is_user = _USER.fullmatch(user) and len(user.encode()) <= 104 and user.strip(". ")
    return bool(is_user and (is_domain or not backslash))


def validate_host_process(spec: Obj, containers: Iterable[tuple[Obj, Path]], path: Path) -> Errors:
    """Validates that either all containers of a pod are HostProcess containers, with hostNetwork, or none."""
    pod_value = _host_process(spec)
    count = host_process_count = 0
    for container, field_path in containers:
        container_value = _host_process(container)
        if pod_value is not None and container_value is not None and container_value != pod_value:
            detail = f"pod hostProcess value must be identical if both are specified, was {str(pod_value).lower()}"
            yield invalid(field_path.child("securityContext", "windowsOptions", "hostProcess"), container_value, detail)
        count += 1
        host_process_count += bool(pod_value if container_value is None else container_value)
    if not host_process_count:
        return
    if host_process_count != count:
        detail = "If pod contains any hostProcess containers then all containers must be HostProcess containers"
        yield invalid(path, "", detail)
    if not spec.get("hostNetwork"):
        detail = "hostNetwork must be true if pod contains any hostProcess containers"
        yield invalid(path.child("hostNetwork"), False, detail)


def validate_no_linux_fields(spec: Obj, containers: Iterable[tuple[Obj, Path]], path: Path) -> Errors:
    """Rejects Linux-only fields in a Windows pod."""
    context = spec.get("securityContext") or {}
    for field in _LINUX_POD_FIELDS:
        parent, field_path = (spec, path) if field in _POD_SPEC_FIELDS else (context, path.child("securityContext"))
        value = parent.get(field)
        if value is not None and (value or field not in _UNSET_IF_EMPTY):
            yield forbidden(field_path.child(field), _FORBIDDEN_MESSAGE)
    for container, field_path in containers:
        context = container.get("securityContext") or {}
        field_path = field_path.child("securityContext")
        yield from [
            forbidden(field_path.child(field), _FORBIDDEN_MESSAGE)
            for field in _LINUX_CONTAINER_FIELDS
            if context.get(field) is not None
        ]


def _host_process(pod_or_container: Obj) -> bool | None:
    return ((pod_or_container.get("securityContext") or {}).get("windowsOptions") or {}).get("hostProcess")
