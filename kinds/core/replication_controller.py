"""ReplicationControllers and PodTemplates: defaulting, validation, warnings and table columns."""

from apimachinery import Obj
from apimachinery.fields import Errors, Path, invalid, required
from apimachinery.kind import Kind, ValidationRules
from apimachinery.selectable import selectable_status_fields
from kinds.parts import table_cells
from kinds.parts.table_cells import AGE, NAME
from kinds.podspec import api_warnings, defaults
from kinds.podspec.validation import validate_pod_template
from kinds.podspec.workloads import TEMPLATE_PATH, validate_long_running


def set_defaults(obj: Obj) -> None:
    spec = obj["spec"]
    if spec.get("template") is not None:
        labels = (spec["template"].get("metadata") or {}).get("labels")
        if labels:
            if not spec.get("selector"):
                spec["selector"] = dict(labels)
            metadata = obj.setdefault("metadata", {})
            if not metadata.get("labels"):
                metadata["labels"] = dict(labels)
        defaults.set_template_defaults(spec)


def validate(obj: Obj) -> Errors:
    spec = obj.get("spec") or {}
    selector = spec.get("selector") or {}
    pod = spec.get("template")
    if pod is None:
        yield required(TEMPLATE_PATH)
        return
    labels = (pod.get("metadata") or {}).get("labels") or {}
    if any(labels.get(key) != value for key, value in selector.items()):
        labels_path = TEMPLATE_PATH.child("metadata", "labels")
        yield invalid(labels_path, labels or None, "`selector` does not match template `labels`")
    yield from validate_pod_template(pod, TEMPLATE_PATH)
    yield from validate_long_running(spec, "ReplicationController")


REPLICATION_CONTROLLER = Kind(
    "v1 replicationcontrollers ReplicationController n all short=rc cat=all "
    "scale:status:Scale:autoscaling/v1 status:status key=controllers",
    defaults=set_defaults,
    rules=ValidationRules(create=validate, validate_generate_name=False),
    warnings=api_warnings.workload_warnings,
    columns=(
        NAME,
        "Desired|integer||0|ReplicationControllerSpec.replicas|spec.replicas",
        "Current|integer||0|ReplicationControllerStatus.replicas|status.replicas",
        "Ready|integer||0|ReplicationControllerStatus.readyReplicas|status.readyReplicas",
        AGE,
        *table_cells.TEMPLATE_COLUMNS,
        "Selector|string||1|ReplicationControllerSpec.selector|spec.selector=<none>",
    ),
    initial_status={"replicas": 0},
    generation_fields=("spec",),
    orphans_by_default=True,
    selectable=selectable_status_fields(replicas=0),
)

POD_TEMPLATE = Kind(
    "v1 podtemplates PodTemplate n all",
    defaults=defaults.set_template_defaults,
    rules=ValidationRules(create=lambda obj: validate_pod_template(obj.get("template") or {}, Path("template"))),
    warnings=lambda obj, old: api_warnings.changed_template_warnings({**obj, "spec": obj}, old, Path("template")),
    columns=(
        NAME,
        "Containers|string||0|Names of the containers in the template.|template.spec.containers.name",
        "Images|string||0|Images of the containers in the template.|template.spec.containers.image",
        "Pod Labels|string||0|The labels of the template.|template.metadata.labels=<none>",
    ),
    generation_fields=("template",),
    return_deleted_object=True,
)
