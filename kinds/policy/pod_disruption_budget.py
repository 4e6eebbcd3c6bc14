"""PodDisruptionBudgets: the `Kind` declaration with its table columns."""

from apimachinery.kind import Kind, ValidationRules
from kinds.parts.table_cells import AGE, NAME

POD_DISRUPTION_BUDGET = Kind(
    "policy/v1 poddisruptionbudgets PodDisruptionBudget n all short=pdb status:status",
    rules=ValidationRules(metadata=False),
    columns=(
        NAME,
        "Min Available|string||0|How many pods must stay available.|'spec.minAvailable=N/A",
        "Max Unavailable|string||0|How many pods may be unavailable.|'spec.maxUnavailable=N/A",
        "Allowed Disruptions|integer||0|How many pods may be disrupted now.|status.disruptionsAllowed",
        AGE,
    ),
    initial_status={"disruptionsAllowed": 0, "currentHealthy": 0, "desiredHealthy": 0, "expectedPods": 0},
    generation_fields=("spec",),
    requires_resource_version=True,
)
