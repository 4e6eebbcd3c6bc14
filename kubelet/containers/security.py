"""Merges the securityContext of pod and container, and converts it to CRI."""

from msgspec.structs import asdict

from kubelet.containers.config_inputs import ConfigError, NodeProperties
from kubelet.pod import Container, Pod, Profile, SecurityContext, SELinuxOptions
from skiff_pb.cri import runtime_pb2 as cri

MASKED_PATHS = (
    *("/proc/asound", "/proc/acpi", "/proc/interrupts", "/proc/kcore", "/proc/keys", "/proc/latency_stats"),
    *("/proc/timer_list", "/proc/timer_stats", "/proc/sched_debug", "/proc/scsi"),
    *("/sys/firmware", "/sys/devices/virtual/powercap"),
)
READONLY_PATHS = ("/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger")
#: Followed by the container's name. The value is runtime/default, unconfined or localhost/NAME.
APPARMOR = "container.apparmor.security.beta.kubernetes.io/"
_APPARMOR_TYPES = {"runtime": "RuntimeDefault", "unconfined": "Unconfined", "localhost": "Localhost"}


def run_as_user(pod: Pod, container: Container) -> int | None:
    own = container.securityContext.runAsUser if container.securityContext else None
    return own if own is not None else pod.spec.securityContext.runAsUser


def run_as_non_root(pod: Pod, container: Container) -> bool:
    own = container.securityContext.runAsNonRoot if container.securityContext else None
    return bool(own if own is not None else pod.spec.securityContext.runAsNonRoot)


def namespace_options(pod: Pod, target_id: str = "") -> cri.NamespaceOption:
    """Returns the CRI namespace modes. PID namespaces are per container unless the pod shares one or uses hostPID."""
    spec = pod.spec
    options = cri.NamespaceOption(
        network=cri.NODE if spec.hostNetwork else cri.POD,
        ipc=cri.NODE if spec.hostIPC else cri.POD,
        pid=cri.NODE if spec.hostPID else (cri.POD if spec.shareProcessNamespace else cri.CONTAINER),
        userns_options=cri.UserNamespace(mode=cri.NODE),
    )
    if target_id:
        options.pid = cri.TARGET
        options.target_id = target_id
    return options


def seccomp(profile: Profile | None, node: NodeProperties) -> cri.SecurityProfile:
    """Converts a seccomp profile to CRI. Raises ConfigError if a localhost profile has no name."""
    if profile is None:
        return cri.SecurityProfile(profile_type="RuntimeDefault" if node.seccomp_default else "Unconfined")
    if profile.type != "Localhost":
        return cri.SecurityProfile(profile_type=profile.type)
    if not profile.localhostProfile:
        raise ConfigError("localhostProfile must be set if seccompProfile type is Localhost.")
    return cri.SecurityProfile(
        profile_type="Localhost", localhost_ref=f"{node.seccomp_root}/{profile.localhostProfile}"
    )


def _selinux(options: SELinuxOptions | None) -> cri.SELinuxOption | None:
    return cri.SELinuxOption(**asdict(options)) if options is not None else None


def supplemental_groups(pod: Pod) -> list[int]:
    security = pod.spec.securityContext
    groups = list(security.supplementalGroups or ())
    return groups if security.fsGroup is None else [*groups, security.fsGroup]


def container_security(
    pod: Pod, container: Container, image: cri.Image, node: NodeProperties, target_id: str = ""
) -> cri.LinuxContainerSecurityContext:
    own = container.securityContext or SecurityContext()
    shared, groups = pod.spec.securityContext, cri.SupplementalGroupsPolicy
    out = cri.LinuxContainerSecurityContext(
        privileged=bool(own.privileged),
        readonly_rootfs=bool(own.readOnlyRootFilesystem),
        no_new_privs=own.allowPrivilegeEscalation is False,
        namespace_options=namespace_options(pod, target_id),
        supplemental_groups=supplemental_groups(pod),
        supplemental_groups_policy=groups.Strict if shared.supplementalGroupsPolicy == "Strict" else groups.Merge,
        seccomp=seccomp(own.seccompProfile or shared.seccompProfile, node),
        selinux_options=_selinux(own.seLinuxOptions or shared.seLinuxOptions),
    )
    user = run_as_user(pod, container)
    if user is not None:
        out.run_as_user.value = user
    elif image.HasField("uid") or not image.username:
        out.run_as_user.value = image.uid.value
    else:
        out.run_as_username = image.username
    group = own.runAsGroup if own.runAsGroup is not None else shared.runAsGroup
    if group is not None:
        out.run_as_group.value = group
    if own.capabilities is not None:
        out.capabilities.add_capabilities.extend(own.capabilities.add or ())
        out.capabilities.drop_capabilities.extend(own.capabilities.drop or ())
    if (profile := _apparmor_profile(pod, container)) is not None:
        out.apparmor.CopyFrom(cri.SecurityProfile(profile_type=profile.type, localhost_ref=profile.localhostProfile))
    if not own.privileged and own.procMount != "Unmasked":
        out.masked_paths.extend(MASKED_PATHS)
        out.readonly_paths.extend(READONLY_PATHS)
    return out


def sandbox_security(pod: Pod) -> cri.LinuxSandboxSecurityContext:
    shared = pod.spec.securityContext
    privileged = any(c.securityContext and c.securityContext.privileged for c in pod.all_containers())
    out = cri.LinuxSandboxSecurityContext(
        privileged=privileged,
        namespace_options=namespace_options(pod),
        supplemental_groups=supplemental_groups(pod),
        seccomp=cri.SecurityProfile(profile_type=cri.SecurityProfile.RuntimeDefault),
        selinux_options=_selinux(shared.seLinuxOptions),
    )
    if shared.runAsUser is not None:
        out.run_as_user.value = shared.runAsUser
    if shared.runAsGroup is not None and shared.runAsUser is not None:
        out.run_as_group.value = shared.runAsGroup
    return out


def _apparmor_profile(pod: Pod, container: Container) -> Profile | None:
    own = container.securityContext.appArmorProfile if container.securityContext is not None else None
    # The apiserver converts the annotation to the field, but static pods bypass the apiserver.
    kind, _, name = (pod.metadata.annotations or {}).get(APPARMOR + container.name, "").partition("/")
    if own is None and kind in _APPARMOR_TYPES:
        own = Profile(type=_APPARMOR_TYPES[kind], localhostProfile=name if kind == "localhost" else None)
    return own or pod.spec.securityContext.appArmorProfile


def validate_apparmor(pod: Pod, enabled: bool) -> str:
    """Returns why the pod's AppArmor profiles cannot be enforced, or "". `enabled`: the kernel has AppArmor."""
    profiles = [_apparmor_profile(pod, container) for container in pod.all_containers()]
    profiles.append(pod.spec.securityContext.appArmorProfile)
    confined = [profile for profile in profiles if profile is not None and profile.type != "Unconfined"]
    if confined and not enabled:
        return "AppArmor is not enabled on the host"
    if any(profile.type == "Localhost" and not (profile.localhostProfile or "").strip() for profile in confined):
        return "invalid empty AppArmor profile name"
    return ""
