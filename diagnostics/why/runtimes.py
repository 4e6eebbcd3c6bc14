"""Explains what a pod's RuntimeClass lacks: the class itself, or a node with its handler."""

from collections.abc import Sequence

from apimachinery import Obj
from component_base.suggested_commands import shell_command
from contracts.runtime_handlers import BINARIES, LABEL_PREFIX
from diagnostics.why.model import Finding
from diagnostics.why.objects import field, labels_of, name_of
from diagnostics.why.text import join


def missing_handler(handler: str, nodes: str, owner: str) -> Finding:
    """Reports that `nodes`, such as "node a lacks", do not have a handler, and how a node gets it."""
    fix = f"configure that handler in the node's container runtime, or correct runtimeClassName in {owner}"
    if binary := BINARIES.get(handler):
        command = shell_command("skiff up --extra-config", f"cri_shim.runtime-handlers={handler}=/usr/bin/{binary}")
        fix = f"install {binary} on the node, or remove runtimeClassName in {owner}; "
        fix += f"the hardened profile also needs: {command}"
    return Finding(f"{nodes} the runtime handler {handler}", fix)


def check_selector(spec: Obj, candidates: Sequence[Obj], owner: str) -> Finding | None:
    """Reports a handler that the pod's RuntimeClass selects, and none of the otherwise suitable nodes has."""
    for key, value in field(spec, "nodeSelector", {}).items():
        if key.startswith(LABEL_PREFIX) and not any(labels_of(node).get(key) == value for node in candidates):
            nodes = f"node {name_of(candidates[0])} lacks" if len(candidates) == 1 else "no eligible node has"
            return missing_handler(key.removeprefix(LABEL_PREFIX), nodes, owner)
    return None


def missing_class(name: str, nodes: Sequence[Obj] | None, owner: str) -> Finding:
    """Explains why a RuntimeClass that skiff offers does not exist. `nodes` is None if the user cannot list them."""
    absent = f"RuntimeClass {name} does not exist"
    if nodes is None:
        return missing_handler(name, f"{absent}; skiff creates it once a node has", owner)
    label = LABEL_PREFIX + name
    if labelled := [name_of(node) for node in nodes if label in labels_of(node)]:
        command = shell_command("skiffctl label nodes", labelled[0], f"{label}-")
        return Finding(f"{absent}, though {join(labelled)} has that runtime", f"have it created again: {command}")
    return missing_handler(name, f"{absent}, since no node reports", owner)
