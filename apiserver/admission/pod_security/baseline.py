"""The checks of the baseline Pod Security Standard, which prevents known container escapes, in reporting order."""

from collections.abc import Iterator, Mapping
from typing import Any

from apimachinery.fields import quote
from apiserver.admission.pod_security.checked_pod import (
    CheckedPod,
    Violation,
    format_containers,
    join_quoted,
    pluralize,
    security_context,
)

_CAPABILITIES = """\
AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD NET_BIND_SERVICE SETFCAP SETGID SETPCAP SETUID SYS_CHROOT"""
ALLOWED_CAPABILITIES = frozenset(_CAPABILITIES.split())
#: Safe sysctls, each with the minor version of Kubernetes since which the standard allows it.
SAFE_SYSCTLS = {
    "kernel.shm_rmid_forced": 0,
    "net.ipv4.ip_local_port_range": 0,
    "net.ipv4.tcp_syncookies": 0,
    "net.ipv4.ping_group_range": 0,
    "net.ipv4.ip_unprivileged_port_start": 0,
    "net.ipv4.ip_local_reserved_ports": 27,
    "net.ipv4.tcp_keepalive_time": 29,
    "net.ipv4.tcp_fin_timeout": 29,
    "net.ipv4.tcp_keepalive_intvl": 29,
    "net.ipv4.tcp_keepalive_probes": 29,
    "net.ipv4.tcp_rmem": 32,
    "net.ipv4.tcp_wmem": 32,
    "net.ipv4.tcp_slow_start_after_idle": 37,
    "net.ipv4.tcp_notsent_lowat": 37,
}
SELINUX_TYPES = {"": 0, "container_t": 0, "container_init_t": 0, "container_kvm_t": 0, "container_engine_t": 31}
APPARMOR_ANNOTATION = "container.apparmor.security.beta.kubernetes.io/"
#: Allowed AppArmor and seccomp profile types.
ALLOWED_PROFILE_TYPES = frozenset({"", "RuntimeDefault", "Localhost"})


def check_app_armor(pod: CheckedPod) -> Violation | None:
    offenders, values = pod.find_in_security_contexts(
        lambda security: {(security.get("appArmorProfile") or {}).get("type") or ""} - ALLOWED_PROFILE_TYPES
    )
    forbidden = sorted(
        f"{key}={quote(value)}"
        for key, value in pod.annotations.items()
        if key.startswith(APPARMOR_ANNOTATION) and value not in ("", "runtime/default")
        if not value.startswith("localhost/")
    )
    if forbidden:
        offenders += f"{' and ' if offenders else ''}{pluralize('annotation', 'annotations', len(forbidden))}"
    forbidden_values = [*values, *forbidden]
    reason = pluralize("forbidden AppArmor profile", "forbidden AppArmor profiles", len(forbidden_values))
    return (
        Violation(reason, f"{offenders} must not set AppArmor profile type to {join_quoted(forbidden_values)}")
        if offenders
        else None
    )


def check_capabilities(pod: CheckedPod) -> Violation | None:
    names, values = pod.find_in_containers(lambda container: added_capabilities(container) - ALLOWED_CAPABILITIES)
    detail = f"{format_containers(names)} must not include {join_quoted(values)} in securityContext.capabilities.add"
    return Violation("non-default capabilities", detail) if names else None


def added_capabilities(container: Mapping[str, Any]) -> set[str]:
    return set((security_context(container).get("capabilities") or {}).get("add") or ())


def check_host_namespaces(pod: CheckedPod) -> Violation | None:
    used = [f"{key}=true" for key in ("hostNetwork", "hostPID", "hostIPC") if pod.spec.get(key)]
    return Violation("host namespaces", ", ".join(used)) if used else None


def check_host_paths(pod: CheckedPod) -> Violation | None:
    names = [volume["name"] for volume in pod.spec.get("volumes") or () if volume.get("hostPath") is not None]
    return (
        Violation("hostPath volumes", f"{pluralize('volume', 'volumes', len(names))} {join_quoted(names)}")
        if names
        else None
    )


def check_host_ports(pod: CheckedPod) -> Violation | None:
    names, ports = pod.find_in_containers(
        lambda container: [str(p["hostPort"]) for p in container.get("ports") or () if p.get("hostPort")]
    )
    uses = pluralize("uses", "use", len(names))
    noun = pluralize("hostPort", "hostPorts", len(ports))
    return Violation("hostPort", f"{format_containers(names)} {uses} {noun} {', '.join(ports)}") if names else None


def check_host_probes(pod: CheckedPod) -> Violation | None:
    """Forbids `host` in probes and lifecycle hooks, because the kubelet sends them from the node's network."""
    names, hosts = pod.find_in_containers(lambda container: list(_probe_hosts(container)))
    if pod.minor < 34 or not names:
        return None
    uses = pluralize("uses", "use", len(names))
    noun = pluralize("probe or lifecycle host", "probe or lifecycle hosts", len(hosts))
    return Violation(
        "probe or lifecycle host", f"{format_containers(sorted(names))} {uses} {noun} {join_quoted(hosts)}"
    )


def _probe_hosts(container: Mapping[str, Any]) -> Iterator[str]:
    lifecycle = container.get("lifecycle") or {}
    handlers = [container.get(key) for key in ("livenessProbe", "readinessProbe", "startupProbe")]
    for handler in (*handlers, lifecycle.get("postStart"), lifecycle.get("preStop")):
        for kind in ("httpGet", "tcpSocket"):
            host = ((handler or {}).get(kind) or {}).get("host")
            if host:
                yield host


def check_privileged(pod: CheckedPod) -> Violation | None:
    names = pod.container_names(lambda container: security_context(container).get("privileged"))
    detail = f"{format_containers(names)} must not set securityContext.privileged=true"
    return Violation("privileged", detail) if names else None


def check_proc_mount(pod: CheckedPod) -> Violation | None:
    return None if pod.in_user_namespace else check_unmasked_proc(pod)


def check_unmasked_proc(pod: CheckedPod) -> Violation | None:
    names, values = pod.find_in_containers(
        lambda container: {security_context(container).get("procMount") or "Default"} - {"Default"}
    )
    detail = f"{format_containers(names)} must not set securityContext.procMount to {join_quoted(values)}"
    return Violation("procMount", detail) if names else None


def check_se_linux(pod: CheckedPod) -> Violation | None:
    def forbidden_options(security: Mapping[str, Any]) -> list[str]:
        options = security.get("seLinuxOptions")
        if options is None:
            return []
        kind = options.get("type") or ""
        forbidden = [] if SELINUX_TYPES.get(kind, pod.minor + 1) <= pod.minor else [f"type {kind}"]
        return forbidden + [option for option in ("user", "role") if options.get(option)]

    offenders, forbidden = pod.find_in_security_contexts(forbidden_options)
    types = [value.removeprefix("type ") for value in forbidden if value.startswith("type ")]
    details = [f"{pluralize('type', 'types', len(types))} {join_quoted(types)}"] if types else []
    details += [f"{option} may not be set" for option in ("user", "role") if option in forbidden]
    detail = f"{offenders} set forbidden securityContext.seLinuxOptions: {'; '.join(details)}"
    return Violation("seLinuxOptions", detail) if offenders else None


def check_seccomp(pod: CheckedPod) -> Violation | None:
    offenders, values = pod.find_in_security_contexts(
        lambda security: {(security.get("seccompProfile") or {}).get("type") or ""} - ALLOWED_PROFILE_TYPES
    )
    detail = f"{offenders} must not set securityContext.seccompProfile.type to {join_quoted(values)}"
    return Violation("seccompProfile", detail) if offenders else None


def check_sysctls(pod: CheckedPod) -> Violation | None:
    names = [sysctl["name"] for sysctl in pod.security.get("sysctls") or ()]
    forbidden = [name for name in names if SAFE_SYSCTLS.get(name, pod.minor + 1) > pod.minor]
    return Violation("forbidden sysctls", ", ".join(forbidden)) if forbidden else None


def check_windows_host_process(pod: CheckedPod) -> Violation | None:
    offenders, _ = pod.find_in_security_contexts(
        lambda security: ["hostProcess"] if (security.get("windowsOptions") or {}).get("hostProcess") else []
    )
    detail = f"{offenders} must not set securityContext.windowsOptions.hostProcess=true"
    return Violation("hostProcess", detail) if offenders else None


CHECKS = (
    check_app_armor,
    check_capabilities,
    check_host_namespaces,
    check_host_paths,
    check_host_ports,
    check_host_probes,
    check_privileged,
    check_proc_mount,
    check_se_linux,
    check_seccomp,
    check_sysctls,
    check_windows_host_process,
)
