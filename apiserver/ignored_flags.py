"""kube-apiserver flags that are accepted with any value but ignored, because manifests and tests set them.

Most configure features that are always on or not needed here. The rest produce a one-line warning.
"""

from collections.abc import Iterator

from component_base.flags import FlagSet, FlagValues
from serving import component_flags

_BOOLEAN_FLAGS = """\
emulation-forward-compatible enable-aggregator-routing enable-garbage-collector
enable-logs-handler runtime-config-emulation-forward-compatible send-retry-after-while-not-ready-once
shutdown-send-retry-after watch-cache"""
_STRING_FLAGS = """\
apiserver-count coordinated-leadership-lease-duration coordinated-leadership-renew-deadline
coordinated-leadership-retry-period delete-collection-workers etcd-count-metric-poll-period
etcd-db-metric-poll-interval etcd-healthcheck-timeout etcd-readycheck-timeout kubelet-timeout
kubernetes-service-node-port lease-reuse-duration-seconds livez-grace-period peer-advertise-ip peer-advertise-port
peer-ca-file shutdown-watch-termination-grace-period storage-backend storage-initialization-timeout
storage-media-type watch-cache-sizes"""
#: Flags of unsupported features, each with its alternative or consequence.
_UNSUPPORTED = {
    "admission-control": "use --enable-admission-plugins",
    "authorization-policy-file": "there is no ABAC; use RBAC",
    "cors-allowed-origins": "CORS is not supported",
    "debug-socket-path": "profiling is not supported",
    "egress-selector-config-file": "all connections are direct",
    "etcd-servers-overrides": "all objects are in --etcd-servers",
    "max-connection-bytes-per-sec": "connections are not throttled",
    "service-account-signing-endpoint": "use --service-account-signing-key-file",
    "tracing-config-file": "tracing is not supported",
}


def add_flags(flags: FlagSet) -> None:
    component_flags.add_flags(flags, _BOOLEAN_FLAGS, _STRING_FLAGS, emulates=True)
    for name, hint in _UNSUPPORTED.items():
        flags.string(name, "", f"accepted, without effect: {hint}")


def unsupported_flag_warnings(values: FlagValues) -> Iterator[str]:
    """Yields a warning for each flag that is set although its feature is unsupported."""
    for name, hint in _UNSUPPORTED.items():
        if values[name]:
            yield f"--{name} has no effect: {hint}"
