"""The registry of built-in kinds, collected from the `Kind` declarations of the listed modules."""

from importlib import import_module

from apimachinery.kind import Kind
from kinds.authorization.reviews import REVIEWS

_MODULES = (
    "admissionregistration.admission_policy", "admissionregistration.webhook_configuration",
    "apiextensions.custom_resource_definition.kind", "apiregistration.api_service", "apps.controller_revision",
    "apps.daemon_set", "apps.deployment", "apps.stateful_set", "authorization.reviews",
    "autoscaling.horizontal_pod_autoscaler.kind", "batch.cron_job", "batch.job.kind",
    "certificates.certificate_signing_request", "certificates.cluster_trust_bundle",
    "certificates.pod_certificate_request", "coordination.lease", "core.binding", "core.component_status",
    "core.endpoints", "core.event", "core.limit_range", "core.namespace", "core.node", "core.persistent_volume",
    "core.persistent_volume_claim", "core.replication_controller", "core.resource_quota", "core.secret",
    "core.service_account", "core.pod.kind", "core.service.kind", "discovery.endpoint_slice", "flowcontrol.priorities",
    "networking.ingress", "networking.network_policy", "networking.service_cidr", "node.runtime_class",
    "policy.pod_disruption_budget", "rbac.roles", "resource.resource_claim", "resource.resource_slice",
    "scheduling.priority_class", "storage.classes", "storage.drivers", "storagemigration.storage_version_migration",
)  # fmt: skip
KINDS: tuple[Kind, ...] = (
    *(value for name in _MODULES for value in vars(import_module(f"kinds.{name}")).values() if isinstance(value, Kind)),
    *REVIEWS,
)
