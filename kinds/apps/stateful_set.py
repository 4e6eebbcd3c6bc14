"""StatefulSets: defaulting, validation, warnings and table columns."""

from apimachinery import Obj, names
from apimachinery.fields import SPEC, Errors, Path, Warnings, forbidden, invalid
from apimachinery.kind import Kind, Rules
from kinds.parts import table_cells
from kinds.parts.fields import same
from kinds.parts.metadata import labels, valid_annotations
from kinds.parts.table_cells import AGE, NAME
from kinds.podspec import api_warnings, defaults
from kinds.podspec.pvc_validation import claim_spec
from kinds.podspec.validation import pod_annotations
from kinds.podspec.workloads import TEMPLATE, number, template, validate_long_running

_MUTABLE = (
    "replicas", "ordinals", "template", "updateStrategy", "revisionHistoryLimit",
    "persistentVolumeClaimRetentionPolicy", "minReadySeconds",
)  # fmt: skip


def default(obj: Obj) -> None:
    spec = obj["spec"]
    defaults.template(spec)
    for claim in spec.get("volumeClaimTemplates", ()):
        # volumeClaimTemplates are complete PVC objects, so they also get a type and a status.
        claim["apiVersion"] = "v1"
        claim["kind"] = "PersistentVolumeClaim"
        claim["metadata"] = claim.get("metadata") or {}


def validate(obj: Obj) -> Errors:
    spec = obj.get("spec") or {}
    return [*_template(spec), *validate_long_running(spec, "StatefulSet")]


def create(obj: Obj) -> Errors:
    """Validates a new StatefulSet, including its volumeClaimTemplates, which are immutable afterwards."""
    place = SPEC.child("volumeClaimTemplates")
    yield from validate(obj)
    for where, claim in place.items(obj["spec"].get("volumeClaimTemplates")):
        yield from claim_spec(claim["spec"], where.child("spec"))


def _rolling_update(rolling: Obj, path: Path) -> Errors:
    unavailable = rolling.get("maxUnavailable")
    zero = unavailable is not None and number(unavailable) == 0
    return [invalid(path.child("maxUnavailable"), unavailable, "cannot be 0")] if zero else []


def _template(spec: Obj) -> Errors:
    """The controller sets hostname, subdomain and the claims' volumes, so these are not validated as written."""
    pod = spec.get("template") or {}
    inner = {field: value for field, value in (pod.get("spec") or {}).items() if field not in {"subdomain", "hostname"}}
    claims = [(one.get("metadata") or {}).get("name") or "" for one in spec.get("volumeClaimTemplates") or ()]
    if claims:
        supplied = [{"name": name, "persistentVolumeClaim": {"claimName": name}} for name in dict.fromkeys(claims)]
        kept = [volume for volume in inner.get("volumes") or () if volume.get("name") not in claims]
        inner["volumes"] = supplied + kept
    effective_spec = {**spec, "template": {**pod, "spec": inner}}
    meta = pod.get("metadata") or {}
    yield from template(effective_spec, "statefulset", broken="")
    yield from labels(meta.get("labels"), TEMPLATE.child("labels"))
    yield from valid_annotations(meta.get("annotations"), TEMPLATE.child("annotations"))
    yield from pod_annotations(meta.get("annotations") or {}, inner, TEMPLATE.child("annotations"))


def validate_update(new: Obj, old: Obj) -> Errors:
    yield from validate(new)
    spec, before = new.get("spec") or {}, old.get("spec") or {}
    fixed = [{field: value for field, value in one.items() if field not in _MUTABLE} for one in (spec, before)]
    if not same(fixed[0], fixed[1]):
        shown = f"{', '.join(map(repr, _MUTABLE[:-1]))} and {_MUTABLE[-1]!r}"
        yield forbidden(SPEC, f"updates to statefulset spec for fields other than {shown} are forbidden")


def warnings(obj: Obj, old: Obj | None) -> Warnings:
    spec = obj["spec"]
    yield from api_warnings.template(obj, old)
    for place, claim in Path("spec", "volumeClaimTemplates").items(spec.get("volumeClaimTemplates")):
        yield from api_warnings.claim_spec(claim["spec"], place if old is None else place.child("Spec"))
    if (spec.get("revisionHistoryLimit") or 0) < 0:
        detail = "a negative value retains all historical revisions; a value >= 0 is recommended"
        yield f"spec.revisionHistoryLimit: {detail}"


STATEFUL_SET = Kind(
    "apps/v1 statefulsets StatefulSet n all short=sts cat=all scale:status:Scale:autoscaling/v1 status:status",
    defaults=default,
    rules=Rules(
        name=names.dns1123_label,
        parts={"RollingUpdateStatefulSetStrategy": _rolling_update},
        create=create,
        update=validate_update,
        create_on_update=False,
    ),
    advice=warnings,
    columns=(NAME, "Ready|string||0|Ready pods out of desired replicas.", AGE, *table_cells.TEMPLATE),
    row=table_cells.ready,
    first_status={"replicas": 0, "availableReplicas": 0},
    generation=("spec",),
)
