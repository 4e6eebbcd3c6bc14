"""The checks of the restricted Pod Security Standard, for hardened pods. Some replace baseline checks."""

from apiserver.admission.pod_security import baseline
from apiserver.admission.pod_security.checked_pod import (
    Check,
    CheckedPod,
    Violation,
    format_containers,
    join_quoted,
    pluralize,
    security_context,
)

_VOLUMES = """\
configMap csi downwardAPI emptyDir ephemeral image persistentVolumeClaim projected secret"""
ALLOWED_VOLUME_TYPES = frozenset(_VOLUMES.split())


def check_privilege_escalation(pod: CheckedPod) -> Violation | None:
    if pod.on_windows or pod.minor < 8:
        return None
    names = pod.container_names(
        lambda container: security_context(container).get("allowPrivilegeEscalation") is not False
    )
    detail = f"{format_containers(names)} must set securityContext.allowPrivilegeEscalation=false"
    return Violation("allowPrivilegeEscalation != false", detail) if names else None


def check_capabilities(pod: CheckedPod) -> Violation | None:
    if pod.on_windows:
        return None
    if pod.minor < 22:
        return baseline.check_capabilities(pod)
    details = []
    missing_drop_all = pod.container_names(
        lambda container: "ALL" not in ((security_context(container).get("capabilities") or {}).get("drop") or ())
    )
    if missing_drop_all:
        details.append(f'{format_containers(missing_drop_all)} must set securityContext.capabilities.drop=["ALL"]')
    adding, values = pod.find_in_containers(
        lambda container: baseline.added_capabilities(container) - {"NET_BIND_SERVICE"}
    )
    if adding:
        details.append(
            f"{format_containers(adding)} must not include {join_quoted(values)} in securityContext.capabilities.add"
        )
    return Violation("unrestricted capabilities", "; ".join(details)) if details else None


def check_volumes(pod: CheckedPod) -> Violation | None:
    forbidden = {}
    for volume in pod.spec.get("volumes") or ():
        kinds = [key for key, value in volume.items() if key != "name" and value is not None]
        if ALLOWED_VOLUME_TYPES.isdisjoint(kinds):
            forbidden[volume["name"]] = kinds[0] if kinds else "unknown"
    if not forbidden:
        return None
    kinds_used = sorted(set(forbidden.values()))
    uses = pluralize("uses", "use", len(forbidden))
    noun = pluralize("restricted volume type", "restricted volume types", len(kinds_used))
    names = f"{pluralize('volume', 'volumes', len(forbidden))} {join_quoted(forbidden)}"
    return Violation("restricted volume types", f"{names} {uses} {noun} {join_quoted(kinds_used)}")


def check_run_as_non_root(pod: CheckedPod) -> Violation | None:
    if pod.in_user_namespace:
        return None
    pod_level = pod.security.get("runAsNonRoot")
    offenders, _ = pod.find_in_security_contexts(
        lambda security: ["false"] if security.get("runAsNonRoot") is False else []
    )
    implicit = pod.container_names(
        lambda container: security_context(container).get("runAsNonRoot") is None and not pod_level
    )
    detail = f"pod or {format_containers(implicit)} must set securityContext.runAsNonRoot=true"
    if offenders:
        detail = f"{offenders} must not set securityContext.runAsNonRoot=false"
    return Violation("runAsNonRoot != true", detail) if offenders or implicit else None


def check_run_as_user(pod: CheckedPod) -> Violation | None:
    if pod.minor < 23 or pod.in_user_namespace:
        return None
    offenders, _ = pod.find_in_security_contexts(lambda security: ["0"] if security.get("runAsUser") == 0 else [])
    return Violation("runAsUser=0", f"{offenders} must not set runAsUser=0") if offenders else None


def check_seccomp(pod: CheckedPod) -> Violation | None:
    if pod.on_windows:
        return None
    violation = baseline.check_seccomp(pod)
    if violation is not None or pod.minor < 19:
        return violation
    pod_level = pod.security.get("seccompProfile") is not None
    implicit = pod.container_names(
        lambda container: security_context(container).get("seccompProfile") is None and not pod_level
    )
    if not implicit:
        return None
    detail = (
        f"pod or {format_containers(implicit)} must set securityContext.seccompProfile.type "
        f'to "RuntimeDefault" or "Localhost"'
    )
    return Violation("seccompProfile", detail)


OVERRIDDEN_BASELINE_CHECKS = frozenset(
    {baseline.check_capabilities, baseline.check_host_paths, baseline.check_proc_mount, baseline.check_seccomp}
)
_RESTRICTED_CHECKS = (
    check_privilege_escalation,
    check_capabilities,
    baseline.check_unmasked_proc,
    check_volumes,
    check_run_as_non_root,
    check_run_as_user,
    check_seccomp,
)
CHECKS: tuple[Check, ...] = (
    *(check for check in baseline.CHECKS if check not in OVERRIDDEN_BASELINE_CHECKS),
    *_RESTRICTED_CHECKS,
)
