"""The kubelet's counters under upstream's names. `server/gauges.py` reads the other values on request."""

from collections.abc import Iterator

from apimachinery import Obj
from component_base.prometheus import DEFAULT_BUCKETS, Counter, Histogram, counter_without_suffix

OPERATION_LABELS, HANDLER_LABELS = ("operation_type",), ("runtime_handler",)
OPERATIONS = Counter("kubelet_runtime_operations_total", "Runtime operations by operation type", OPERATION_LABELS)
OPERATION_ERRORS = Counter(
    "kubelet_runtime_operations_errors_total", "Runtime operation errors by type", OPERATION_LABELS
)
OPERATION_SECONDS = Histogram(
    "kubelet_runtime_operations_duration_seconds",
    "Duration of runtime operations in seconds",
    OPERATION_LABELS,
    buckets=tuple(0.005 * 2.5**power for power in range(14)),
)
SANDBOX_SECONDS = Histogram(
    "kubelet_run_podsandbox_duration_seconds",
    "How long sandboxes take to start",
    HANDLER_LABELS,
    buckets=DEFAULT_BUCKETS,
)
SANDBOX_ERRORS = Counter("kubelet_run_podsandbox_errors_total", "Sandboxes that could not be started", HANDLER_LABELS)
RELIST_SECONDS = Histogram(
    "kubelet_pleg_relist_duration_seconds", "Duration of a PLEG relist in seconds", buckets=DEFAULT_BUCKETS
)
RELIST_INTERVAL = Histogram(
    "kubelet_pleg_relist_interval_seconds", "Seconds between PLEG relists", buckets=DEFAULT_BUCKETS
)

STARTED_PODS = Counter("kubelet_started_pods_total", "Pods whose sandbox was started")
STARTED_PODS_ERRORS = Counter("kubelet_started_pods_errors_total", "Failures to start a pod's sandbox")
USERNS_PODS = Counter("kubelet_started_user_namespaced_pods_total", "Pods started with `hostUsers: false`")
USERNS_PODS_ERRORS = Counter("kubelet_started_user_namespaced_pods_errors_total", "User-namespaced pod start errors")
STARTED_CONTAINERS = Counter("kubelet_started_containers_total", "Containers started", ("container_type",))
STARTED_CONTAINERS_ERRORS = Counter(
    "kubelet_started_containers_errors_total", "Failures to start a container", ("container_type", "code")
)
TERMINATED_CONTAINERS = Counter(
    "kubelet_terminated_containers_total", "Container terminations", ("container_type", "exit_code", "reason")
)
POD_START_SECONDS = Histogram(
    "kubelet_pod_start_duration_seconds",
    "Seconds from the kubelet first seeing a pod until it is running",
    buckets=(
        0.5, 1, 2, 3, 4, 5, 6, 8, 10, 20, 30, 45, 60, 120, 180, 240, 300, 360, 480, 600, 900, 1200, 1800, 2700, 3600,
    ),
)  # fmt: skip
WORKER_SECONDS = Histogram(
    "kubelet_pod_worker_duration_seconds",
    "Duration of one pod sync in seconds",
    OPERATION_LABELS,
    buckets=DEFAULT_BUCKETS,
)
CGROUP_SECONDS = Histogram(
    "kubelet_cgroup_manager_duration_seconds",
    "Duration of cgroup manager operations in seconds",
    OPERATION_LABELS,
    buckets=DEFAULT_BUCKETS,
)
REJECTIONS = Counter("kubelet_admission_rejections_total", "Pods rejected by kubelet admission", ("reason",))
EVICTIONS = counter_without_suffix("kubelet_evictions", "Pod evictions by eviction signal", ("eviction_signal",))
PREEMPTIONS = counter_without_suffix("kubelet_preemptions", "Pods preempted to admit critical pods")
ORPHANS = Counter("kubelet_orphaned_runtime_pods_total", "Orphaned pods found in the container runtime")

PULL_SECONDS = Histogram(
    "kubelet_image_pull_duration_seconds",
    "How long images take to pull, by their size",
    ("image_size_in_bytes",),
    buckets=(1, 5, 10, 20, 30, 60, 120, 180, 240, 300, 360, 480, 600, 900, 1200, 1800, 2700, 3600),
)
IMAGES_COLLECTED = Counter("kubelet_image_garbage_collected_total", "Unused images that were removed", ("reason",))
IMAGE_VOLUMES = Counter("kubelet_image_volume_requested_total", "Requested image volumes")
IMAGE_VOLUMES_MOUNTED = Counter("kubelet_image_volume_mounted_succeed_total", "Images mounted as volumes")
IMAGE_VOLUMES_ERRORS = Counter("kubelet_image_volume_mounted_errors_total", "Images that could not be mounted")
VOLUME_SECONDS = Histogram(
    "storage_operation_duration_seconds",
    "Duration of storage operations in seconds",
    ("volume_plugin", "operation_name", "status", "migrated"),
    buckets=(0.1, 0.25, 0.5, 1, 2.5, 5, 10, 15, 25, 50, 120, 300, 600),
)
RENEWAL_ERRORS = {
    "client": counter_without_suffix(
        "kubelet_certificate_manager_client_expiration_renew_errors", "Client certificates not renewed"
    ),
    "server": counter_without_suffix("kubelet_server_expiration_renew_errors", "Serving certificates not renewed"),
}

#: (exclusive lower bound in bytes, label) for each image size bucket.
IMAGE_SIZES = (
    (100 << 30, "GT100GB"),
    (60 << 30, "60GB-100GB"),
    (40 << 30, "40GB-60GB"),
    (30 << 30, "30GB-40GB"),
    (20 << 30, "20GB-30GB"),
    (10 << 30, "10GB-20GB"),
    (5 << 30, "5GB-10GB"),
    (1 << 30, "1GB-5GB"),
    (500 << 20, "500MB-1GB"),
    (100 << 20, "100MB-500MB"),
    (10 << 20, "10MB-100MB"),
    (0, "0-10MB"),
)

CONTAINER_TYPES = {
    "containerStatuses": "container",
    "initContainerStatuses": "init_container",
    "ephemeralContainerStatuses": "ephemeral_container",
}


def record_status_change(before: Obj, after: Obj, waited: float) -> None:
    """Updates the pod start and container termination metrics after a status change.

    `waited` is the seconds since the pod was first seen. Each termination counts once, even across kubelet restarts.
    """
    if after.get("phase") == "Running" and before.get("phase") in (None, "", "Pending"):
        POD_START_SECONDS.observe(waited)
    counted_ids = {terminated["containerID"] for _, terminated in _terminations(before)}
    for container_type, terminated in _terminations(after):
        if terminated["containerID"] not in counted_ids:
            TERMINATED_CONTAINERS.labels(
                container_type, str(terminated["exitCode"]), terminated.get("reason", "")
            ).inc()


def _terminations(status: Obj) -> Iterator[tuple[str, Obj]]:
    for key, container_type in CONTAINER_TYPES.items():
        for container in status.get(key) or ():
            for state in (container.get("state"), container.get("lastState")):
                if (terminated := (state or {}).get("terminated")) and terminated.get("containerID"):
                    yield container_type, terminated
