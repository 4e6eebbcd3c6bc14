"""Builds the statuses of Gateways, ListenerSets, routes and policies, with upstream's conditions and reasons."""

from collections.abc import Iterable, Sequence
from pathlib import Path

import msgspec

from apimachinery import Obj
from apimachinery.names import ip_address as is_no_ip
from controller_manager.conditions import set_condition
from controller_manager.gateway.kinds import GROUP, Gateway, Route, UntypedResource
from controller_manager.gateway.listeners import ListenerState, client_validation
from controller_manager.gateway.references import PolicyState, Problem
from controller_manager.gateway.route_attachment import GatewayState, ParentState
from controller_manager.ingress.controller import truncate_addresses
from controller_manager.views import Condition, condition
from kubeclient.contracts.routes import GATEWAY_CONTROLLER

#: The supported features, as named by upstream's conformance tests for the standard channel.
_FEATURES = Path(__file__).with_name("features.txt").read_text().split()
INVALID = "ListenersNotValid"


def gateway_class(one: UntypedResource, now: float) -> Obj:
    ref = one.spec.get("parametersRef")
    problem = ("InvalidParameters", "spec.parametersRef: parameters are not supported") if ref else None
    new = condition_for("Accepted", problem), condition_for("SupportedVersion", None)
    updated = conditions(one.status, one.metadata.generation, now, *new)
    return {"conditions": updated, "supportedFeatures": [{"name": name} for name in _FEATURES]}


def condition_for(kind: str, problem: Problem | None, good: str = "") -> Condition:
    """Returns a condition that is False with `failure`, or otherwise True with `true_reason`."""
    return Condition(kind, "False", *problem) if problem is not None else Condition(kind, "True", good or kind)


def conditions(status: Obj, generation: int, now: float, *new: Condition) -> list[Obj]:
    """Returns the `new` conditions as JSON, dropping other types. Empty messages stay, since the CRDs require them."""
    present = msgspec.convert(status.get("conditions") or [], list[Condition])
    found = [one for one in present if condition(new, one.type) is not None]
    for one in new:
        found = set_condition(found, msgspec.structs.replace(one, observedGeneration=generation), now)
    fields = ("type", "status", "reason", "message", "observedGeneration", "lastTransitionTime")
    return [{name: getattr(one, name) for name in fields} for one in found]


def listeners(states: Sequence[ListenerState], status: Obj, generation: int, now: float) -> list[Obj]:
    before = {listener["name"]: listener for listener in status.get("listeners") or ()}
    found = []
    for listener in states:
        broken = None if listener.is_usable else listener.refused or ("Invalid", (listener.unresolved or ("", ""))[1])
        clash = listener.refused if listener.is_conflicted and listener.refused else ("NoConflicts", "")
        new = [
            condition_for("Accepted", listener.refused),
            condition_for("Programmed", broken),
            condition_for("ResolvedRefs", listener.unresolved),
        ]
        new.append(Condition("Conflicted", str(listener.is_conflicted), *clash))
        updated = conditions(before.get(listener.spec.name, {}), generation, now, *new)
        use = {"supportedKinds": msgspec.to_builtins(listener.kinds), "attachedRoutes": listener.attached}
        found.append({"name": listener.spec.name, **use, "conditions": updated})
    return found


def _acceptance(states: Sequence[ListenerState], refused: Problem | None) -> Condition:
    """Returns the Accepted condition of a Gateway or ListenerSet, which needs at least one valid listener."""
    odd = [one for one in states if not one.is_usable]
    if refused is None and odd:
        why = odd[0].refused or odd[0].unresolved or ("", "it supports no route kind")
        text = f"listener {odd[0].spec.name}: {why[1]}"
        return Condition("Accepted", str(len(odd) < len(states)), INVALID, text)
    return condition_for("Accepted", refused)


def gateway(state: GatewayState, addresses: list[str], lack: Problem | None, now: float) -> Obj:
    """Builds a Gateway's status. `address_failure` is why it has no address, or not the requested address."""
    one, own = state.gateway, state.own
    accepted = _acceptance(own, state.refused)
    if accepted.status == "False":
        lack = ("Invalid", accepted.message)
    new = [accepted, condition_for("Programmed", lack), condition_for("ResolvedRefs", state.unresolved)]
    validations = [client_validation(one, listener.port) for listener in one.spec.listeners]
    if any(found is not None and found.mode == "AllowInsecureFallback" for found in validations):
        text = "clients are accepted even without a valid client certificate"
        new.append(Condition("InsecureFrontendValidationMode", "True", "ConfigurationChanged", text))
    return {
        "addresses": [
            {"type": "Hostname" if is_no_ip(at) else "IPAddress", "value": at} for at in truncate_addresses(addresses)
        ],
        "conditions": conditions(one.status, one.metadata.generation, now, *new),
        "listeners": listeners(own, one.status, one.metadata.generation, now),
        "attachedListenerSets": sum(any(each.is_usable for each in some) for some in state.sets.values()),
    }


def listener_set(one: Gateway, parent: GatewayState, now: float) -> Obj:
    states, refused = parent.sets.get(one.metadata.key, ()), None
    if one.metadata.key not in parent.sets:
        refused = "NotAllowed", f"spec.allowedListeners of Gateway {parent.gateway.metadata.name} does not allow it"
    elif parent.refused is not None:
        refused = "ParentNotAccepted", f"Gateway {parent.gateway.metadata.name} is not accepted"
    accepted = _acceptance(states, refused)
    programmed = condition_for(
        "Programmed", (accepted.reason, accepted.message) if accepted.status == "False" else None
    )
    generation = one.metadata.generation
    updated = conditions(one.status, generation, now, accepted, programmed)
    return {"conditions": updated, "listeners": listeners(states, one.status, generation, now)}


def _entries(
    one: Route | UntypedResource, where: str, about: str, new: Iterable[tuple[Obj, list[Condition]]], now: float
) -> list[Obj]:
    """Returns `status[list_field]` with this controller's entries after those of other controllers."""
    present = one.status.get(where) or ()
    found = [each for each in present if each["controllerName"] != GATEWAY_CONTROLLER]
    ours = [each for each in present if each["controllerName"] == GATEWAY_CONTROLLER]
    for ref, states in new:
        before: Obj = next((each for each in ours if each[about] == ref), {})
        updated = conditions(before, one.metadata.generation, now, *states)
        found.append({about: ref, "controllerName": GATEWAY_CONTROLLER, "conditions": updated})
    # Another controller may also put its entries last, so writing only to reorder them would cause an update loop.
    return list(present) if len(found) == len(present) and all(each in present for each in found) else found


def route(one: Route, parents: Iterable[ParentState], now: float) -> list[Obj]:
    new = []
    for parent in parents:
        ref = {key: value for key, value in msgspec.to_builtins(parent.ref).items() if value is not None}
        new.append((ref, [condition_for("Accepted", parent.refused), condition_for("ResolvedRefs", parent.unresolved)]))
    return _entries(one, "parents", "parentRef", new, now)


def policy(state: PolicyState, gateways: Iterable[str], now: float) -> list[Obj]:
    """Builds a BackendTLSPolicy's status.ancestors from `gateways`: at most 16, including other
    controllers' entries.
    """
    updated = [condition_for("Accepted", state.accepted), condition_for("ResolvedRefs", state.resolved)]
    names = (key.partition("/") for key in gateways)
    refs = ({"group": GROUP, "kind": "Gateway", "namespace": place, "name": name} for place, _, name in names)
    return _entries(state.policy, "ancestors", "ancestorRef", ((ref, updated) for ref in refs), now)[:16]
