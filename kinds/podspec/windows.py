"""Validation of fields for Windows nodes: users, credentials, and host processes."""

import re
from collections.abc import Iterable

from apimachinery import Obj
from apimachinery.fields import Errors, Path, forbidden, invalid

_MAX_CREDENTIAL_KIB = 64
_MAX_DOMAIN_LENGTH = 256
_MAX_USER_LENGTH = 104
_FORBIDDEN_IN_USER = '"/\\:;|=,+*?<>@[]'
_CONTROL = re.compile(r"[\x00-\x1f\x7f]")
_NETBIOS = re.compile(r'[^\\/:*?"<>|.][^\\/:*?"<>|]{0,14}')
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
    if (credentials := windows_options.get("gmsaCredentialSpec")) is not None:
        field_path = path.child("gmsaCredentialSpec")
        if not credentials:
            yield invalid(field_path, credentials, "gmsaCredentialSpec cannot be an empty string")
        elif len(credentials.encode()) > _MAX_CREDENTIAL_KIB * 1024:
            yield invalid(field_path, credentials, f"gmsaCredentialSpec size must be under {_MAX_CREDENTIAL_KIB} KiB")
    if (user := windows_options.get("runAsUserName")) is not None:
        yield from [
            invalid(path.child("runAsUserName"), user, f"runAsUserName{text}") for text in _user_name_errors(user)
        ]


def _user_name_errors(text: str) -> Iterable[str]:
    r"""Returns the errors in `USER` or `DOMAIN\USER`."""
    if not text:
        return [" cannot be an empty string"]
    if _CONTROL.search(text):
        return [" cannot contain control characters"]
    if text.count("\\") > 1:
        return [" cannot contain more than one backslash"]
    domain, backslash, user = text.rpartition("\\")
    errors = []
    if len(domain.encode()) >= _MAX_DOMAIN_LENGTH:
        errors.append(f"'s Domain length must be under {_MAX_DOMAIN_LENGTH} characters")
    if backslash and not (_NETBIOS.fullmatch(domain) or _DOMAIN.fullmatch(domain)):
        errors.append("'s Domain doesn't match the NetBios nor the DNS format")
    if not user:
        errors.append("'s User cannot be empty")
    elif len(user.encode()) > _MAX_USER_LENGTH:
        errors.append(f"'s User length must not be longer than {_MAX_USER_LENGTH} characters")
    if user and not user.strip(". "):
        errors.append("'s User cannot contain only periods or spaces")
    if any(char in _FORBIDDEN_IN_USER for char in user):
        errors.append(f"'s User cannot contain the following characters: {_FORBIDDEN_IN_USER}")
    return errors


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
