"""Bindings of pods to nodes: validation."""

from apimachinery import Obj, names
from apimachinery.fields import Errors, Path, invalid, not_supported, required
from apimachinery.kind import Kind, ValidationRules
from kinds.parts.metadata import METADATA, validate_annotations, validate_labels


def validate(obj: Obj) -> Errors:
    """Checks a Binding, which assigns a pod to a node, and adds its labels and annotations to those of the pod."""
    target, metadata, name_path = obj.get("target") or {}, obj["metadata"], Path("target").child("name")
    is_node = target.get("kind") in {None, "", "Node"}
    if not is_node:
        yield not_supported(Path("target").child("kind"), target["kind"], ("Node", "<empty>"))
    if not (node := target.get("name")):
        yield required(name_path)
    elif is_node:
        yield from [invalid(name_path, node, text) for text in names.dns1123_subdomain(node)]
    yield from validate_annotations(metadata.get("annotations"), METADATA.child("annotations"))
    yield from validate_labels(metadata.get("labels"), METADATA.child("labels"))


BINDING = Kind("v1 bindings Binding n create", rules=ValidationRules(create=validate, core_finalizers=False))
