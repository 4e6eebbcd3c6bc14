"""Validation of Pods: on creation, on updates (few fields may change), and through subresources other than status."""

import copy
from collections.abc import Sequence
from typing import Any

from apimachinery import Obj, names
from apimachinery.fields import SPEC, Errors, FieldError, Path, forbidden, invalid, quote, required
from kinds.parts.fields import differences, same, take
from kinds.parts.metadata import object_meta
from kinds.podspec import containers, placement, resources
from kinds.podspec.security import APP_ARMOR_PREFIX
from kinds.podspec.validation import MIRROR, matching_profiles, pod_annotations, pod_spec, validation_options

ANNOTATIONS = Path("metadata", "annotations")
UPDATABLE = (
    "`spec.containers[*].image`,"
    "`spec.initContainers[*].image`,"
    "`spec.activeDeadlineSeconds`,"
    "`spec.tolerations` (only additions to existing tolerations),"
    "`spec.terminationGracePeriodSeconds` (allow it to be set to 1 if it was previously negative)"
)


def _whole(pod: Obj) -> Errors:
    """The rules that always apply to a pod, except those for metadata."""
    spec, meta = pod.get("spec") or {}, pod.get("metadata") or {}
    yield from pod_annotations(meta.get("annotations") or {}, spec, ANNOTATIONS)
    yield from pod_spec(spec, SPEC, validation_options(spec, meta))


def create(pod: Obj) -> Errors:
    yield from _whole(pod)
    spec = pod.get("spec") or {}
    if spec.get("ephemeralContainers"):
        yield forbidden(SPEC.child("ephemeralContainers"), "cannot be set on create")
    if spec.get("nodeName") and spec.get("schedulingGates"):
        yield forbidden(SPEC.child("nodeName"), "cannot be set until all schedulingGates have been cleared")
    table = (pod.get("metadata") or {}).get("annotations") or {}
    yield from matching_profiles(table, spec, SPEC)


def _whole_with_meta(pod: Obj) -> Errors:
    """On updates, metadata is also checked like a new object's."""
    return [*object_meta(pod.get("metadata") or {}, True, names.dns1123_subdomain), *_whole(pod)]


def annotation_changes(new: Obj, old: Obj) -> Errors:
    """Validates a pod's annotations on update: mirror pod and AppArmor annotations are immutable."""
    table, before = new["metadata"].get("annotations") or {}, old["metadata"].get("annotations") or {}
    for key in {**before, **table}:
        word = "mirror pod annotation" if key == MIRROR else "AppArmor annotations"
        if (key == MIRROR or key.startswith(APP_ARMOR_PREFIX)) and table.get(key) != before.get(key):
            yield forbidden(ANNOTATIONS.key(key), f"may not {'remove or update' if key in before else 'add'} {word}")
    yield from pod_annotations(table, new.get("spec") or {}, ANNOTATIONS)


def update(pod: Obj, old: Obj) -> Errors:
    found = [*_whole_with_meta(pod), *annotation_changes(pod, old)]
    spec, before = pod.get("spec") or {}, old.get("spec") or {}
    for field in ("containers", "initContainers"):
        new, known = spec.get(field) or [], before.get(field) or []
        if len(new) != len(known):
            return [*found, forbidden(SPEC.child(field), "pod updates may not add or remove containers")]
        for place, container in SPEC.child(field).items(new):
            if not container.get("image"):
                found.append(required(place.child("image")))
            found += containers.trimmed_image(container, place)
    wrong = [*_deadline(spec, before)]
    found += wrong
    if wrong and spec.get("activeDeadlineSeconds") is not None:
        return found
    if found or spec.get("tolerations") != before.get("tolerations"):  # otherwise they have just passed
        found += _tolerations(spec.get("tolerations") or [], before.get("tolerations") or [])
    gates = {gate.get("name") for gate in before.get("schedulingGates") or ()}
    for place, gate in SPEC.each(spec, "schedulingGates"):
        if gate.get("name") not in gates:
            detail = f"only deletion is allowed, but found new scheduling gate '{gate.get('name')}'"
            found.append(forbidden(place.child("name"), detail))
    if same(spec, before):
        return found
    munged = _with_allowed_changes_undone(spec, before, found)
    if not same(munged, before):
        detail = f"pod updates may not change fields other than {UPDATABLE}\n{differences(before, munged)}"
        found.append(forbidden(SPEC, detail))
    return found


def _deadline(spec: Obj, before: Obj) -> Errors:
    place = SPEC.child("activeDeadlineSeconds")
    new, known = spec.get("activeDeadlineSeconds"), before.get("activeDeadlineSeconds")
    if new is None:
        detail = "must not update from a positive integer to nil value"
        return [invalid(place, None, detail)] if known is not None else []
    if wrong := names.in_range(new, 0, 2**31 - 1):
        return [invalid(place, new, wrong[0])]
    if known is not None and known < new:
        return [invalid(place, new, "must be less than or equal to previous value")]
    return []


def _tolerations(new: Sequence[Obj], known: Sequence[Obj]) -> Errors:
    place = SPEC.child("tolerations")

    def bare(toleration: Obj) -> frozenset[tuple[str, Any]]:
        return frozenset(
            (field, value) for field, value in toleration.items() if value and field != "tolerationSeconds"
        )

    if not {bare(one) for one in known} <= {bare(one) for one in new}:
        return [forbidden(place, "existing toleration can not be modified except its tolerationSeconds")]
    return placement.tolerations(new, place)


def _with_allowed_changes_undone(spec: Obj, before: Obj, found: list[FieldError]) -> Obj:
    """A copy of the new spec in which all fields that may change have their old values again."""
    munged = copy.deepcopy(spec)
    for field in ("containers", "initContainers"):
        for container, known in zip(munged.get(field) or (), before.get(field) or (), strict=True):
            container["image"] = known.get("image")
    for field in ("activeDeadlineSeconds", "schedulingGates", "tolerations"):
        take(munged, before, field)
    grace = before.get("terminationGracePeriodSeconds")
    if grace is not None and grace < 0 and munged.get("terminationGracePeriodSeconds") == 1:
        munged["terminationGracePeriodSeconds"] = grace
    if before.get("schedulingGates"):
        _undo_placement(munged, before, found)
    return munged


def _undo_placement(munged: Obj, before: Obj, found: list[FieldError]) -> None:
    """A pod with scheduling gates may still restrict its choice of nodes."""
    new, known = munged.get("nodeSelector") or {}, before.get("nodeSelector") or {}
    if not same(new, known):
        if any(new.get(key) != value for key, value in known.items()):
            detail = "only additions are allowed (no mutations or deletions)"
            found.append(invalid(SPEC.child("nodeSelector"), new, detail))
        take(munged, before, "nodeSelector")
    affinity, affinity_before = munged.get("affinity") or {}, before.get("affinity") or {}
    nodes, nodes_before = affinity.get("nodeAffinity"), affinity_before.get("nodeAffinity")
    if not same(nodes, nodes_before):
        found += _node_affinity_change(nodes or {}, nodes_before or {}, SPEC.child("affinity", "nodeAffinity"))
        merged = dict(affinity)
        take(merged, affinity_before, "nodeAffinity")
        munged["affinity"] = merged or before.get("affinity")


def _node_affinity_change(new: Obj, known: Obj, path: Path) -> Errors:
    place = path.child(placement.REQUIRED, "nodeSelectorTerms")
    old_terms = (known.get(placement.REQUIRED) or {}).get("nodeSelectorTerms") or []
    if not old_terms:
        return
    terms = (new.get(placement.REQUIRED) or {}).get("nodeSelectorTerms") or []
    if len(terms) != len(old_terms):
        yield invalid(place, terms, "no additions/deletions to non-empty NodeSelectorTerms list are allowed")
        return
    for where, (term, before) in place.items(zip(terms, old_terms, strict=True)):
        grown = all(
            (term.get(field) or [])[: len(before.get(field) or [])] == (before.get(field) or [])
            for field in ("matchExpressions", "matchFields")
        )
        emptied = not any(before.values()) and any(term.values())
        if not grown or emptied:
            yield invalid(where, term, "only additions are allowed (no mutations or deletions)")


def ephemeral_containers_update(pod: Obj, old: Obj) -> Errors:
    yield from _whole_with_meta(pod)
    yield from annotation_changes(pod, old)
    if MIRROR in (old["metadata"].get("annotations") or {}):
        yield forbidden(Path("[]"), "static pods do not support ephemeral containers")
        return
    place = SPEC.child("ephemeralContainers")
    new = {one.get("name"): one for one in (pod.get("spec") or {}).get("ephemeralContainers") or ()}
    for before in (old.get("spec") or {}).get("ephemeralContainers") or ():
        name = quote(before.get("name") or "")
        now = new.get(before.get("name"))
        if now is None:
            yield forbidden(place, f"existing ephemeral containers {name} may not be removed\n")
        elif not same(now, before):
            detail = f"existing ephemeral containers {name} may not be changed\n{differences(before, now)}"
            yield forbidden(place, detail)


def resize_update(pod: Obj, old: Obj) -> Errors:
    """Validates an in-place resize: only CPU and memory may change, neither may be removed, and the QoS class stays."""
    found = [*_whole_with_meta(pod)]
    spec, before = pod.get("spec") or {}, old.get("spec") or {}
    if MIRROR in (old["metadata"].get("annotations") or {}):
        return [forbidden(Path("[]"), "static pods cannot be resized")]
    if (before.get("os") or {}).get("name") == "windows":
        return [forbidden(Path("[]"), "windows pods cannot be resized")]
    if resources.qos_class(old) != resources.compute_qos(spec):
        shown = (pod.get("status") or {}).get("qosClass") or ""
        found.append(invalid(SPEC, shown, "Pod QOS Class may not change as a result of resizing"))
    running = [
        s for s in (old.get("status") or {}).get("containerStatuses") or () if (s.get("state") or {}).get("running")
    ]
    if running and running[0].get("resources") is None:
        found.append(forbidden(SPEC, "Pod running on node without support for resize"))
    munged = copy.deepcopy(spec)
    found += _pod_level_resize(munged, spec, before)
    if wrong := [*_order(spec, before)]:
        return [*found, *wrong]
    for field in ("initContainers", "containers"):
        for index, container in enumerate(before.get(field) or ()):
            place = SPEC.child(field).index(index).child("resources")
            new = (spec[field][index].get("resources") or {}, container.get("resources") or {})
            for side in ("requests", "limits"):
                if set(new[1].get(side) or ()) - set(new[0].get(side) or ()):
                    found.append(forbidden(place.child(side), f"resource {side} cannot be removed"))
    found += _only_cpu_and_memory(munged, before)
    if not found and not same(munged, before):
        found.append(forbidden(SPEC, "only cpu and memory resources are mutable"))
    return found


def _pod_level_resize(munged: Obj, spec: Obj, before: Obj) -> Errors:
    new, known = spec.get("resources"), before.get("resources")
    if not any((table or {}).get(side) for table in (new, known) for side in ("requests", "limits")):
        return
    place = SPEC.child("resources")
    if known is not None and new is None:
        yield forbidden(place, "pod-level resources cannot be removed")
        return
    for side in ("requests", "limits"):
        if set((known or {}).get(side) or ()) - set((new or {}).get(side) or ()):
            yield forbidden(place.child(side), f"pod-level resource {side} cannot be removed")
    munged["resources"] = _old_cpu_and_memory(new or {}, known or {}) or known
    if not same(munged["resources"], known):
        yield forbidden(SPEC, "only cpu and memory resources are mutable at pod-level")


def _order(spec: Obj, before: Obj) -> Errors:
    for field in ("containers", "initContainers"):
        new, known = spec.get(field) or [], before.get(field) or []
        if len(new) != len(known):
            yield forbidden(SPEC.child(field), f"{field} may not be added or removed on resize")
            continue
        for where, (one, other) in SPEC.child(field).items(zip(new, known, strict=True)):
            if one.get("name") != other.get("name"):
                yield forbidden(where.child("name"), f"{field} may not be renamed or reordered on resize")


def _only_cpu_and_memory(munged: Obj, before: Obj) -> Errors:
    for field in ("containers", "initContainers"):
        for index, (container, known) in enumerate(zip(munged.get(field) or (), before.get(field) or (), strict=True)):
            container["resources"] = _old_cpu_and_memory(container.get("resources") or {}, known.get("resources") or {})
            if same(container, known):
                continue
            if field == "containers":
                yield forbidden(SPEC, "only cpu and memory resources are mutable")
            else:
                place = SPEC.child(field).index(index)
                yield forbidden(place, "only cpu and memory resources for init or sidecar containers are mutable")


def _old_cpu_and_memory(new: Obj, known: Obj) -> Obj:
    munged: Obj = {}
    for side in ("limits", "requests"):
        table = {name: text for name, text in (new.get(side) or {}).items() if name not in {"cpu", "memory"}}
        table.update({n: t for n, t in (known.get(side) or {}).items() if n in {"cpu", "memory"}})
        if table:
            munged[side] = table
    return munged
