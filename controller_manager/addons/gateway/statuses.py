"""Builds the statuses of Gateways, ListenerSets, routes and policies, with upstream's conditions and reasons."""

from collections.abc import Iterable, Sequence
from pathlib import Path

import msgspec

from apimachinery import Obj
from apimachinery.names import ip_address as ip_address_errors
from contracts.routes import GATEWAY_CONTROLLER
from controller_manager.addons.gateway.kinds import GROUP, Gateway, Route, UntypedResource
from controller_manager.addons.gateway.listeners import ListenerState, client_validation
from controller_manager.addons.gateway.references import BackendTlsPolicyState, ConditionFailure
from controller_manager.addons.gateway.route_attachment import GatewayState, RouteParentState
from controller_manager.addons.ingress.controller import truncate_addresses
from controller_manager.conditions import set_condition
from controller_manager.views import Condition, find_condition

#: The supported features, as named by upstream's conformance tests for the standard channel.
_FEATURES = Path(__file__).with_name("features.txt").read_text().split()
LISTENERS_NOT_VALID = "ListenersNotValid"


def gateway_class_status(obj: UntypedResource, now: float) -> Obj:
    ref = obj.spec.get("parametersRef")
    failure = ("InvalidParameters", "spec.parametersRef: parameters are not supported") if ref else None
    new = condition_for("Accepted", failure), condition_for("SupportedVersion", None)
    updated = merge_conditions(obj.status, obj.metadata.generation, now, *new)
    return {"conditions": updated, "supportedFeatures": [{"name": name} for name in _FEATURES]}


def condition_for(condition_type: str, failure: ConditionFailure | None, true_reason: str = "") -> Condition:
    """Builds a Gateway API status condition: False with the (reason, message) in `failure`, or else True with
    `true_reason`.
    """
    return (
        Condition(condition_type, "False", *failure)
        if failure is not None
        else Condition(condition_type, "True", true_reason or condition_type)
    )


def merge_conditions(status: Obj, generation: int, now: float, *new: Condition) -> list[Obj]:
    """Returns the `new` conditions as JSON, dropping other types. Empty messages stay, since the CRDs require them."""
    existing = msgspec.convert(status.get("conditions") or [], list[Condition])
    merged = [cond for cond in existing if find_condition(new, cond.type) is not None]
    for cond in new:
        merged = set_condition(merged, msgspec.structs.replace(cond, observedGeneration=generation), now)
    fields = ("type", "status", "reason", "message", "observedGeneration", "lastTransitionTime")
    return [{name: getattr(cond, name) for name in fields} for cond in merged]


def listener_statuses(states: Sequence[ListenerState], status: Obj, generation: int, now: float) -> list[Obj]:
    previous = {listener["name"]: listener for listener in status.get("listeners") or ()}
    result = []
    for listener in states:
        not_programmed = (
            None if listener.is_usable else listener.rejection or ("Invalid", (listener.unresolved or ("", ""))[1])
        )
        conflict = listener.rejection if listener.is_conflicted and listener.rejection else ("NoConflicts", "")
        new = [
            condition_for("Accepted", listener.rejection),
            condition_for("Programmed", not_programmed),
            condition_for("ResolvedRefs", listener.unresolved),
        ]
        new.append(Condition("Conflicted", str(listener.is_conflicted), *conflict))
        updated = merge_conditions(previous.get(listener.spec.name, {}), generation, now, *new)
        usage = {"supportedKinds": msgspec.to_builtins(listener.kinds), "attachedRoutes": listener.attached_routes}
        result.append({"name": listener.spec.name, **usage, "conditions": updated})
    return result


def _accepted_condition(states: Sequence[ListenerState], rejection: ConditionFailure | None) -> Condition:
    """Returns the Accepted condition of a Gateway or ListenerSet, which needs at least one valid listener."""
    invalid = [listener for listener in states if not listener.is_usable]
    if rejection is None and invalid:
        failure = invalid[0].rejection or invalid[0].unresolved or ("", "it supports no route kind")
        message = f"listener {invalid[0].spec.name}: {failure[1]}"
        return Condition("Accepted", str(len(invalid) < len(states)), LISTENERS_NOT_VALID, message)
    return condition_for("Accepted", rejection)


def gateway_status(
    state: GatewayState, addresses: list[str], address_failure: ConditionFailure | None, now: float
) -> Obj:
    """Builds a Gateway's status. `address_failure` is why it has no address, or not the requested address."""
    obj = state.gateway
    own_listeners = state.own_listeners
    accepted = _accepted_condition(own_listeners, state.rejection)
    if accepted.status == "False":
        address_failure = ("Invalid", accepted.message)
    new = [accepted, condition_for("Programmed", address_failure), condition_for("ResolvedRefs", state.unresolved)]
    validations = [client_validation(obj, listener.port) for listener in obj.spec.listeners]
    if any(validation is not None and validation.mode == "AllowInsecureFallback" for validation in validations):
        message = "clients are accepted even without a valid client certificate"
        new.append(Condition("InsecureFrontendValidationMode", "True", "ConfigurationChanged", message))
    return {
        "addresses": [
            {"type": "Hostname" if ip_address_errors(address) else "IPAddress", "value": address}
            for address in truncate_addresses(addresses)
        ],
        "conditions": merge_conditions(obj.status, obj.metadata.generation, now, *new),
        "listeners": listener_statuses(own_listeners, obj.status, obj.metadata.generation, now),
        "attachedListenerSets": sum(
            any(listener.is_usable for listener in group) for group in state.set_listeners.values()
        ),
    }


def listener_set_status(obj: Gateway, parent: GatewayState, now: float) -> Obj:
    states = parent.set_listeners.get(obj.metadata.key, ())
    rejection = None
    if obj.metadata.key not in parent.set_listeners:
        rejection = "NotAllowed", f"spec.allowedListeners of Gateway {parent.gateway.metadata.name} does not allow it"
    elif parent.rejection is not None:
        rejection = "ParentNotAccepted", f"Gateway {parent.gateway.metadata.name} is not accepted"
    accepted = _accepted_condition(states, rejection)
    programmed = condition_for(
        "Programmed", (accepted.reason, accepted.message) if accepted.status == "False" else None
    )
    generation = obj.metadata.generation
    updated = merge_conditions(obj.status, generation, now, accepted, programmed)
    return {"conditions": updated, "listeners": listener_statuses(states, obj.status, generation, now)}


def _merge_status_entries(
    obj: Route | UntypedResource,
    list_field: str,
    ref_field: str,
    new: Iterable[tuple[Obj, list[Condition]]],
    now: float,
) -> list[Obj]:
    """Returns `status[list_field]` with this controller's entries after those of other controllers."""
    existing = obj.status.get(list_field) or ()
    merged = [entry for entry in existing if entry["controllerName"] != GATEWAY_CONTROLLER]
    ours = [entry for entry in existing if entry["controllerName"] == GATEWAY_CONTROLLER]
    for ref, new_conditions in new:
        previous: Obj = next((entry for entry in ours if entry[ref_field] == ref), {})
        updated = merge_conditions(previous, obj.metadata.generation, now, *new_conditions)
        merged.append({ref_field: ref, "controllerName": GATEWAY_CONTROLLER, "conditions": updated})
    # Another controller may also put its entries last, so writing only to reorder them would cause an update loop.
    return list(existing) if len(merged) == len(existing) and all(entry in existing for entry in merged) else merged


def route_parent_statuses(obj: Route, parents: Iterable[RouteParentState], now: float) -> list[Obj]:
    new = []
    for parent in parents:
        ref = {key: value for key, value in msgspec.to_builtins(parent.ref).items() if value is not None}
        new.append(
            (ref, [condition_for("Accepted", parent.rejection), condition_for("ResolvedRefs", parent.unresolved)])
        )
    return _merge_status_entries(obj, "parents", "parentRef", new, now)


def policy_ancestor_statuses(state: BackendTlsPolicyState, gateways: Iterable[str], now: float) -> list[Obj]:
    """Builds a BackendTLSPolicy's status.ancestors from `gateways`: at most 16, including other
    controllers' entries.
    """
    updated = [condition_for("Accepted", state.rejection), condition_for("ResolvedRefs", state.unresolved)]
    names = (key.partition("/") for key in gateways)
    refs = ({"group": GROUP, "kind": "Gateway", "namespace": namespace, "name": name} for namespace, _, name in names)
    return _merge_status_entries(state.policy, "ancestors", "ancestorRef", ((ref, updated) for ref in refs), now)[:16]
