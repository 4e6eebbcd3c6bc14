"""ReplicationControllers and PodTemplates: defaulting, validation, warnings and table columns."""

from apimachinery import Obj
from apimachinery.fields import Errors, Path, invalid, required
from apimachinery.kind import Kind, Rules
from apimachinery.selectable import in_status
from kinds.parts import table_cells
from kinds.parts.table_cells import AGE, NAME
from kinds.podspec import api_warnings, defaults
from kinds.podspec.validation import pod_template
from kinds.podspec.workloads import TEMPLATE, validate_long_running


def controller_default(obj: Obj) -> None:
    spec = obj["spec"]
    if spec.get("template") is not None:
        labels = (spec["template"].get("metadata") or {}).get("labels")
        if labels:
            if not spec.get("selector"):
                spec["selector"] = dict(labels)
            metadata = obj.setdefault("metadata", {})
            if not metadata.get("labels"):
                metadata["labels"] = dict(labels)
        defaults.template(spec)


def controller_validate(obj: Obj) -> Errors:
    spec = obj.get("spec") or {}
    wanted, pod = spec.get("selector") or {}, spec.get("template")
    if pod is None:
        yield required(TEMPLATE)
        return
    table = (pod.get("metadata") or {}).get("labels") or {}
    if any(table.get(key) != value for key, value in wanted.items()):
        place = TEMPLATE.child("metadata", "labels")
        yield invalid(place, table or None, "`selector` does not match template `labels`")
    yield from pod_template(pod, TEMPLATE)
    yield from validate_long_running(spec, "ReplicationController")


REPLICATION_CONTROLLER = Kind(
    "v1 replicationcontrollers ReplicationController n all short=rc cat=all "
    "scale:status:Scale:autoscaling/v1 status:status key=controllers",
    defaults=controller_default,
    rules=Rules(create=controller_validate, prefix=False),
    advice=api_warnings.named_template,
    columns=(
        NAME,
        "Desired|integer||0|ReplicationControllerSpec.replicas|spec.replicas",
        "Current|integer||0|ReplicationControllerStatus.replicas|status.replicas",
        "Ready|integer||0|ReplicationControllerStatus.readyReplicas|status.readyReplicas",
        AGE,
        *table_cells.TEMPLATE,
        "Selector|string||1|ReplicationControllerSpec.selector|spec.selector=<none>",
    ),
    first_status={"replicas": 0},
    generation=("spec",),
    orphans_by_default=True,
    selectable=in_status(replicas=0),
)

POD_TEMPLATE = Kind(
    "v1 podtemplates PodTemplate n all",
    defaults=defaults.template,
    rules=Rules(create=lambda obj: pod_template(obj.get("template") or {}, Path("template"))),
    advice=lambda obj, old: api_warnings.template({**obj, "spec": obj}, old, Path("template")),
    columns=(
        NAME,
        "Containers|string||0|Names of the containers in the template.|template.spec.containers.name",
        "Images|string||0|Images of the containers in the template.|template.spec.containers.image",
        "Pod Labels|string||0|The labels of the template.|template.metadata.labels=<none>",
    ),
    generation=("template",),
    returned_when_deleted=True,
)
