"""The inputs for a container's configuration besides its pod: the node, and the referenced objects."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from kubelet.pod import Amount, Mount


class ContainerConfigError(Exception):
    """A container's configuration cannot be built now.

    The message appears in its status with the reason CreateContainerConfigError.
    """


@dataclass(frozen=True, slots=True)
class NodeProperties:
    """The node properties that container configuration depends on."""

    name: str
    ips: tuple[str, ...] = ()
    labels: Mapping[str, str] = field(default_factory=dict)
    cpu_millis: int = 1000
    memory_bytes: int = 1 << 30
    storage_bytes: int = 1 << 30
    #: The Node's status.allocatable; empty until the Node has been fetched.
    allocatable: Mapping[str, Amount] = field(default_factory=dict)
    #: The sizes of huge pages that the kernel supports, e.g. 2Mi.
    page_sizes: tuple[str, ...] = ()
    cgroup_version: int = 1
    #: The swap available to containers; None if the kernel cannot limit swap.
    swap_bytes: int | None = None
    #: The directory of Localhost seccomp profiles.
    seccomp_root: str = "/var/lib/kubelet/seccomp"
    #: Whether containers without a seccomp profile get RuntimeDefault instead of Unconfined.
    seccomp_default: bool = False


#: (configmaps | secrets, namespace, name)
ObjectKey = tuple[str, str, str]


@dataclass(frozen=True, slots=True)
class ConfigObjects:
    """The data of the ConfigMaps and Secrets that a pod refers to; None for an absent object."""

    config_maps: Mapping[str, Mapping[str, bytes] | None] = field(default_factory=dict)
    secrets: Mapping[str, Mapping[str, bytes] | None] = field(default_factory=dict)
    #: Env file contents by (volume, path); None for a missing file.
    files: Mapping[tuple[str, str], bytes | None] = field(default_factory=dict)


def is_recursive_read_only(mount: Mount, supported: bool) -> bool:
    """Resolves a mount's recursiveReadOnly mode. Raises ContainerConfigError if it is required but not possible."""
    mode = mount.recursiveReadOnly or "Disabled"
    if mode == "Disabled":
        return False
    error_prefix = (
        f'failed to resolve recursive read-only mode: volume "{mount.name}" requested recursive read-only mode, '
        "but it is"
    )
    if not mount.readOnly:
        raise ContainerConfigError(f"{error_prefix} not read-only")
    if mount.mountPropagation not in (None, "None"):
        raise ContainerConfigError(f'{error_prefix} not compatible with propagation "{mount.mountPropagation}"')
    if mode == "Enabled" and not supported:
        raise ContainerConfigError(f"{error_prefix} not supported by the runtime")
    return supported
