"""Merges the securityContext of pod and container, and converts it to CRI."""

from msgspec.structs import asdict

from kubelet.containers.config_inputs import ContainerConfigError, NodeProperties
from kubelet.pod import Container, Pod, SecurityContext, SecurityProfile, SELinuxOptions
from skiff_pb.cri import runtime_pb2 as cri

MASKED_PATHS = (
    *("/proc/asound", "/proc/acpi", "/proc/interrupts", "/proc/kcore", "/proc/keys", "/proc/latency_stats"),
    *("/proc/timer_list", "/proc/timer_stats", "/proc/sched_debug", "/proc/scsi"),
    *("/sys/firmware", "/sys/devices/virtual/powercap"),
)
READONLY_PATHS = ("/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger")
#: Followed by the container's name. The value is runtime/default, unconfined or localhost/NAME.
APPARMOR_ANNOTATION_PREFIX = "container.apparmor.security.beta.kubernetes.io/"
_APPARMOR_TYPES = {"runtime": "RuntimeDefault", "unconfined": "Unconfined", "localhost": "Localhost"}


def run_as_user(pod: Pod, container: Container) -> int | None:
    container_value = container.securityContext.runAsUser if container.securityContext else None
    return container_value if container_value is not None else pod.spec.securityContext.runAsUser


def run_as_non_root(pod: Pod, container: Container) -> bool:
    container_value = container.securityContext.runAsNonRoot if container.securityContext else None
    return bool(container_value if container_value is not None else pod.spec.securityContext.runAsNonRoot)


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


def to_cri_seccomp(profile: SecurityProfile | None, node: NodeProperties) -> cri.SecurityProfile:
    """Converts a seccomp profile to CRI. Raises ContainerConfigError if a localhost profile has no name."""
    if profile is None:
        return cri.SecurityProfile(profile_type="RuntimeDefault" if node.seccomp_default else "Unconfined")
    if profile.type != "Localhost":
        return cri.SecurityProfile(profile_type=profile.type)
    if not profile.localhostProfile:
        raise ContainerConfigError("localhostProfile must be set if seccompProfile type is Localhost.")
    return cri.SecurityProfile(
        profile_type="Localhost", localhost_ref=f"{node.seccomp_root}/{profile.localhostProfile}"
    )


def _to_cri_selinux(options: SELinuxOptions | None) -> cri.SELinuxOption | None:
    return cri.SELinuxOption(**asdict(options)) if options is not None else None


def supplemental_groups(pod: Pod) -> list[int]:
    security = pod.spec.securityContext
    groups = list(security.supplementalGroups or ())
    return groups if security.fsGroup is None else [*groups, security.fsGroup]


def container_security(
    pod: Pod, container: Container, image: cri.Image, node: NodeProperties, target_id: str = ""
) -> cri.LinuxContainerSecurityContext:
    container_context = container.securityContext or SecurityContext()
    pod_context = pod.spec.securityContext
    groups_policy = cri.SupplementalGroupsPolicy
    cri_context = cri.LinuxContainerSecurityContext(
        privileged=bool(container_context.privileged),
        readonly_rootfs=bool(container_context.readOnlyRootFilesystem),
        no_new_privs=container_context.allowPrivilegeEscalation is False,
        namespace_options=namespace_options(pod, target_id),
        supplemental_groups=supplemental_groups(pod),
        supplemental_groups_policy=groups_policy.Strict
        if pod_context.supplementalGroupsPolicy == "Strict"
        else groups_policy.Merge,
        seccomp=to_cri_seccomp(container_context.seccompProfile or pod_context.seccompProfile, node),
        selinux_options=_to_cri_selinux(container_context.seLinuxOptions or pod_context.seLinuxOptions),
    )
    user = run_as_user(pod, container)
    if user is not None:
        cri_context.run_as_user.value = user
    elif image.HasField("uid") or not image.username:
        cri_context.run_as_user.value = image.uid.value
    else:
        cri_context.run_as_username = image.username
    group = container_context.runAsGroup if container_context.runAsGroup is not None else pod_context.runAsGroup
    if group is not None:
        cri_context.run_as_group.value = group
    if container_context.capabilities is not None:
        cri_context.capabilities.add_capabilities.extend(container_context.capabilities.add or ())
        cri_context.capabilities.drop_capabilities.extend(container_context.capabilities.drop or ())
    if (profile := _apparmor_profile(pod, container)) is not None:
        cri_context.apparmor.CopyFrom(
            cri.SecurityProfile(profile_type=profile.type, localhost_ref=profile.localhostProfile)
        )
    if not container_context.privileged and container_context.procMount != "Unmasked":
        cri_context.masked_paths.extend(MASKED_PATHS)
        cri_context.readonly_paths.extend(READONLY_PATHS)
    return cri_context


def sandbox_security(pod: Pod) -> cri.LinuxSandboxSecurityContext:
    pod_context = pod.spec.securityContext
    privileged = any(c.securityContext and c.securityContext.privileged for c in pod.all_containers())
    cri_context = cri.LinuxSandboxSecurityContext(
        privileged=privileged,
        namespace_options=namespace_options(pod),
        supplemental_groups=supplemental_groups(pod),
        seccomp=cri.SecurityProfile(profile_type=cri.SecurityProfile.RuntimeDefault),
        selinux_options=_to_cri_selinux(pod_context.seLinuxOptions),
    )
    if pod_context.runAsUser is not None:
        cri_context.run_as_user.value = pod_context.runAsUser
    if pod_context.runAsGroup is not None and pod_context.runAsUser is not None:
        cri_context.run_as_group.value = pod_context.runAsGroup
    return cri_context


def _apparmor_profile(pod: Pod, container: Container) -> SecurityProfile | None:
    container_profile = container.securityContext.appArmorProfile if container.securityContext is not None else None
    # The apiserver converts the annotation to the field, but static pods bypass the apiserver.
    kind, _, name = (pod.metadata.annotations or {}).get(APPARMOR_ANNOTATION_PREFIX + container.name, "").partition("/")
    if container_profile is None and kind in _APPARMOR_TYPES:
        container_profile = SecurityProfile(
            type=_APPARMOR_TYPES[kind], localhostProfile=name if kind == "localhost" else None
        )
    return container_profile or pod.spec.securityContext.appArmorProfile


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
