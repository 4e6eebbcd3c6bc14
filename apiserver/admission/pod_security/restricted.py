"""The checks of the restricted Pod Security Standard, for hardened pods. Some replace baseline checks."""

from apiserver.admission.pod_security import baseline
from apiserver.admission.pod_security.checked_pod import (
    Check,
    CheckedPod,
    Violation,
    containers,
    context,
    listed,
    plural,
)

_VOLUMES = """\
configMap csi downwardAPI emptyDir ephemeral image persistentVolumeClaim projected secret"""
VOLUMES = frozenset(_VOLUMES.split())


def privilege_escalation(pod: CheckedPod) -> Violation | None:
    if pod.on_windows or pod.minor < 8:
        return None
    names = pod.names(lambda one: context(one).get("allowPrivilegeEscalation") is not False)
    detail = f"{containers(names)} must set securityContext.allowPrivilegeEscalation=false"
    return Violation("allowPrivilegeEscalation != false", detail) if names else None


def capabilities(pod: CheckedPod) -> Violation | None:
    if pod.on_windows:
        return None
    if pod.minor < 22:
        return baseline.capabilities(pod)
    details = []
    keeping = pod.names(lambda one: "ALL" not in ((context(one).get("capabilities") or {}).get("drop") or ()))
    if keeping:
        details.append(f'{containers(keeping)} must set securityContext.capabilities.drop=["ALL"]')
    adding, values = pod.using(lambda one: baseline.added_capabilities(one) - {"NET_BIND_SERVICE"})
    if adding:
        details.append(f"{containers(adding)} must not include {listed(values)} in securityContext.capabilities.add")
    return Violation("unrestricted capabilities", "; ".join(details)) if details else None


def volumes(pod: CheckedPod) -> Violation | None:
    bad = {}
    for volume in pod.spec.get("volumes") or ():
        kinds = [key for key, value in volume.items() if key != "name" and value is not None]
        if VOLUMES.isdisjoint(kinds):
            bad[volume["name"]] = kinds[0] if kinds else "unknown"
    if not bad:
        return None
    kinds_used = sorted(set(bad.values()))
    uses = plural("uses", "use", len(bad))
    word = plural("restricted volume type", "restricted volume types", len(kinds_used))
    names = f"{plural('volume', 'volumes', len(bad))} {listed(bad)}"
    return Violation("restricted volume types", f"{names} {uses} {word} {listed(kinds_used)}")


def run_as_non_root(pod: CheckedPod) -> Violation | None:
    if pod.in_user_namespace:
        return None
    own = pod.security.get("runAsNonRoot")
    who, _ = pod.setters(lambda one: ["false"] if one.get("runAsNonRoot") is False else [])
    implicit = pod.names(lambda one: context(one).get("runAsNonRoot") is None and not own)
    detail = f"pod or {containers(implicit)} must set securityContext.runAsNonRoot=true"
    if who:
        detail = f"{who} must not set securityContext.runAsNonRoot=false"
    return Violation("runAsNonRoot != true", detail) if who or implicit else None


def run_as_user(pod: CheckedPod) -> Violation | None:
    if pod.minor < 23 or pod.in_user_namespace:
        return None
    who, _ = pod.setters(lambda one: ["0"] if one.get("runAsUser") == 0 else [])
    return Violation("runAsUser=0", f"{who} must not set runAsUser=0") if who else None


def seccomp(pod: CheckedPod) -> Violation | None:
    if pod.on_windows:
        return None
    found = baseline.seccomp(pod)
    if found is not None or pod.minor < 19:
        return found
    own = pod.security.get("seccompProfile") is not None
    implicit = pod.names(lambda one: context(one).get("seccompProfile") is None and not own)
    if not implicit:
        return None
    detail = (
        f'pod or {containers(implicit)} must set securityContext.seccompProfile.type to "RuntimeDefault" or "Localhost"'
    )
    return Violation("seccompProfile", detail)


REPLACED = frozenset({baseline.capabilities, baseline.host_paths, baseline.proc_mount, baseline.seccomp})
_OWN = (privilege_escalation, capabilities, baseline.unmasked_proc, volumes, run_as_non_root, run_as_user, seccomp)
CHECKS: tuple[Check, ...] = (*(check for check in baseline.CHECKS if check not in REPLACED), *_OWN)
