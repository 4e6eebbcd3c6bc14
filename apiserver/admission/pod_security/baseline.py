"""The checks of the baseline Pod Security Standard, which prevents known container escapes, in reporting order."""

from collections.abc import Iterator, Mapping
from typing import Any

from apimachinery.fields import quote
from apiserver.admission.pod_security.checked_pod import CheckedPod, Violation, containers, context, listed, plural

_CAPABILITIES = """\
AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD NET_BIND_SERVICE SETFCAP SETGID SETPCAP SETUID SYS_CHROOT"""
CAPABILITIES = frozenset(_CAPABILITIES.split())
#: Safe sysctls, each with the minor version of Kubernetes since which the standard allows it.
SYSCTLS = {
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
HARMLESS = frozenset({"", "RuntimeDefault", "Localhost"})


def app_armor(pod: CheckedPod) -> Violation | None:
    who, values = pod.setters(lambda one: {(one.get("appArmorProfile") or {}).get("type") or ""} - HARMLESS)
    forbidden = sorted(
        f"{key}={quote(value)}"
        for key, value in pod.annotations.items()
        if key.startswith(APPARMOR_ANNOTATION) and value not in ("", "runtime/default")
        if not value.startswith("localhost/")
    )
    if forbidden:
        who += f"{' and ' if who else ''}{plural('annotation', 'annotations', len(forbidden))}"
    shown = [*values, *forbidden]
    reason = plural("forbidden AppArmor profile", "forbidden AppArmor profiles", len(shown))
    return Violation(reason, f"{who} must not set AppArmor profile type to {listed(shown)}") if who else None


def capabilities(pod: CheckedPod) -> Violation | None:
    names, values = pod.using(lambda one: added_capabilities(one) - CAPABILITIES)
    detail = f"{containers(names)} must not include {listed(values)} in securityContext.capabilities.add"
    return Violation("non-default capabilities", detail) if names else None


def added_capabilities(container: Mapping[str, Any]) -> set[str]:
    return set((context(container).get("capabilities") or {}).get("add") or ())


def host_namespaces(pod: CheckedPod) -> Violation | None:
    used = [f"{key}=true" for key in ("hostNetwork", "hostPID", "hostIPC") if pod.spec.get(key)]
    return Violation("host namespaces", ", ".join(used)) if used else None


def host_paths(pod: CheckedPod) -> Violation | None:
    names = [one["name"] for one in pod.spec.get("volumes") or () if one.get("hostPath") is not None]
    return (
        Violation("hostPath volumes", f"{plural('volume', 'volumes', len(names))} {listed(names)}") if names else None
    )


def host_ports(pod: CheckedPod) -> Violation | None:
    names, used = pod.using(lambda one: [str(p["hostPort"]) for p in one.get("ports") or () if p.get("hostPort")])
    uses, word = plural("uses", "use", len(names)), plural("hostPort", "hostPorts", len(used))
    return Violation("hostPort", f"{containers(names)} {uses} {word} {', '.join(used)}") if names else None


def host_probes(pod: CheckedPod) -> Violation | None:
    """Forbids `host` in probes and lifecycle hooks, because the kubelet sends them from the node's network."""
    names, hosts = pod.using(lambda one: list(_hosts(one)))
    if pod.minor < 34 or not names:
        return None
    uses = plural("uses", "use", len(names))
    word = plural("probe or lifecycle host", "probe or lifecycle hosts", len(hosts))
    return Violation("probe or lifecycle host", f"{containers(sorted(names))} {uses} {word} {listed(hosts)}")


def _hosts(container: Mapping[str, Any]) -> Iterator[str]:
    lifecycle = container.get("lifecycle") or {}
    handlers = [container.get(key) for key in ("livenessProbe", "readinessProbe", "startupProbe")]
    for handler in (*handlers, lifecycle.get("postStart"), lifecycle.get("preStop")):
        for kind in ("httpGet", "tcpSocket"):
            host = ((handler or {}).get(kind) or {}).get("host")
            if host:
                yield host


def privileged(pod: CheckedPod) -> Violation | None:
    names = pod.names(lambda one: context(one).get("privileged"))
    detail = f"{containers(names)} must not set securityContext.privileged=true"
    return Violation("privileged", detail) if names else None


def proc_mount(pod: CheckedPod) -> Violation | None:
    return None if pod.in_user_namespace else unmasked_proc(pod)


def unmasked_proc(pod: CheckedPod) -> Violation | None:
    names, values = pod.using(lambda one: {context(one).get("procMount") or "Default"} - {"Default"})
    detail = f"{containers(names)} must not set securityContext.procMount to {listed(values)}"
    return Violation("procMount", detail) if names else None


def se_linux(pod: CheckedPod) -> Violation | None:
    def faults(security: Mapping[str, Any]) -> list[str]:
        options = security.get("seLinuxOptions")
        if options is None:
            return []
        kind = options.get("type") or ""
        found = [] if SELINUX_TYPES.get(kind, pod.minor + 1) <= pod.minor else [f"type {kind}"]
        return found + [word for word in ("user", "role") if options.get(word)]

    who, found = pod.setters(faults)
    types = [fault.removeprefix("type ") for fault in found if fault.startswith("type ")]
    data = [f"{plural('type', 'types', len(types))} {listed(types)}"] if types else []
    data += [f"{word} may not be set" for word in ("user", "role") if word in found]
    detail = f"{who} set forbidden securityContext.seLinuxOptions: {'; '.join(data)}"
    return Violation("seLinuxOptions", detail) if who else None


def seccomp(pod: CheckedPod) -> Violation | None:
    who, values = pod.setters(lambda one: {(one.get("seccompProfile") or {}).get("type") or ""} - HARMLESS)
    detail = f"{who} must not set securityContext.seccompProfile.type to {listed(values)}"
    return Violation("seccompProfile", detail) if who else None


def sysctls(pod: CheckedPod) -> Violation | None:
    names = [one["name"] for one in pod.security.get("sysctls") or ()]
    forbidden = [name for name in names if SYSCTLS.get(name, pod.minor + 1) > pod.minor]
    return Violation("forbidden sysctls", ", ".join(forbidden)) if forbidden else None


def windows_host_process(pod: CheckedPod) -> Violation | None:
    who, _ = pod.setters(lambda one: ["hostProcess"] if (one.get("windowsOptions") or {}).get("hostProcess") else [])
    detail = f"{who} must not set securityContext.windowsOptions.hostProcess=true"
    return Violation("hostProcess", detail) if who else None


CHECKS = (
    app_armor,
    capabilities,
    host_namespaces,
    host_paths,
    host_ports,
    host_probes,
    privileged,
    proc_mount,
    se_linux,
    seccomp,
    sysctls,
    windows_host_process,
)
