"""MutatingAdmissionPolicies: their expressions return a JSON patch, or a configuration to apply."""

from collections.abc import Iterator
from functools import cached_property
from typing import Any

from apimachinery import Obj
from apimachinery.cel import types
from apimachinery.cel.environment import Budget
from apimachinery.cel.errors import CelError
from apimachinery.decode import typed
from apimachinery.errors import StatusError
from apimachinery.patch import json_patch, managed_fields, structured_merge
from apimachinery.resources import ResourceInfo
from apimachinery.schema.nodes import DecodeError, Field
from apiserver.admission.chain import admission_denied
from apiserver.admission.policies.cel_variables import (
    AuthorizerCache,
    CelVariables,
    bindings_of,
    evaluate_with_authorizer,
)
from apiserver.admission.policies.store import CompiledPolicy, Invocation, PolicyStore
from apiserver.admission.versioned_objects import ReinvocationState, encoded, objects_in_version, replace
from apiserver.interfaces import AdmissionRequest, Authorizer, Objects
from kinds.admissionregistration.expressions.composition import CompositedCompiler
from kinds.admissionregistration.expressions.conditions import CompilationResult
from kinds.admissionregistration.expressions.mutation import JSON_PATCH, OBJECT, check_names, to_json

APPLY = "ApplyConfiguration"
_RESULTS = {APPLY: (OBJECT,), "JSONPatch": (types.list_of(JSON_PATCH),)}


class MutationError(Exception):
    """A mutation could not be made; the policy's failurePolicy decides what happens then."""


class MutatingPolicy(CompiledPolicy):
    """A policy with its mutations."""

    @cached_property
    def _programs(self) -> tuple[CompositedCompiler, list[CompilationResult | None]]:
        expressions, mutations = CompositedCompiler(self.spec), []
        for mutation in self.spec["mutations"]:
            kind = mutation["patchType"]
            part = mutation.get("applyConfiguration" if kind == APPLY else "jsonPatch") or {}
            mutations += expressions.compile([part.get("expression") or ""], _RESULTS[kind], patches=True)
        return expressions, mutations

    def matches(self, known: CelVariables) -> bool:
        """Evaluates the match conditions. Raises `MutationError` or `DecisionNeededError`."""
        match = self.conditions.evaluate(known, fail=self.fails)
        if match.error:
            raise MutationError(match.error)
        return match.matches

    def made(self, index: int, known: CelVariables) -> Any:
        """Evaluates the mutation at `index` to a JSON patch or apply configuration.

        Raises `MutationError` or `DecisionNeededError`.
        """
        expressions, mutations = self._programs
        expression, budget = mutations[index], Budget()
        try:
            return expression.run(expressions.bound(known.plus, budget), budget) if expression is not None else []
        except CelError as error:
            raise MutationError(str(error)) from error


def patched(obj: Obj, operations: list[Any]) -> Obj:
    """Applies a JSON patch. Returns the object unchanged if a `test` operation fails. Raises `MutationError`."""
    listed = []
    try:
        for operation in operations:
            value = operation.get("value")
            if value is not None:
                check_names(value, getattr(value, "name", ""))
            listed.append({name: to_json(one) for name, one in operation.items()})
        return json_patch.apply(obj, listed)
    except json_patch.PatchTestFailedError:
        return obj
    except json_patch.PatchError as error:
        raise MutationError(f"JSON Patch: {error}") from error
    except CelError as error:
        raise MutationError(str(error)) from error


def applied(obj: Obj, configuration: Any, info: ResourceInfo) -> Obj:
    """Returns the object with an apply configuration merged in, as by server-side apply. Raises `MutationError`."""
    try:
        check_names(configuration, OBJECT.name)
        wanted = {**to_json(configuration), "apiVersion": info.api_version, "kind": info.kind}
        decoded = typed(info, wanted, partial=True)
    except CelError as error:
        raise MutationError(str(error)) from error
    except DecodeError as error:
        raise MutationError(f"error applying patch: failed to convert patch object to typed object: {error}") from None
    if decoded.unknown:
        name = decoded.unknown[0].partition(" field ")[2].strip('"')
        what = "error applying patch: failed to convert patch object to typed object"
        raise MutationError(f"{what}: .{name}: field not declared in schema")
    root = managed_fields.root(info)
    if whole := ", ".join(_atomic(wanted, root, "")):
        what = "may not mutate atomic arrays, maps or structs"
        raise MutationError(f"error applying patch: invalid ApplyConfiguration: {what}: {whole}")
    try:
        return structured_merge.merge(obj, decoded.obj, root)
    except structured_merge.MissingKeyError as error:
        raise MutationError(f"error applying patch: {error}") from None


def _atomic(value: Any, field: Field, path: str) -> Iterator[str]:
    """The atomic lists and maps in a configuration, which would replace more than the configuration names."""
    if isinstance(value, dict):
        if path and not structured_merge.is_map(value, field):
            yield path
        for name, one in value.items():
            yield from _atomic(one, structured_merge.child_of(field, name), f"{path}.{name}")
    elif structured_merge.is_list(value, field):
        for index, one in enumerate(value):
            yield from _atomic(one, structured_merge.item_of(field), f"{path}[{index}]")
    elif isinstance(value, list):
        yield path


async def mutate(
    store: PolicyStore[MutatingPolicy], authorizer: Authorizer, request: AdmissionRequest, turn: ReinvocationState
) -> None:
    """Applies all matching MutatingAdmissionPolicies to the request's object. Raises StatusError to deny it."""
    answers, failures, before = AuthorizerCache(authorizer), [], encoded(request.obj)
    async for invocation in store.invocations(request):
        if invocation.problem:
            failures.append((invocation, invocation.problem))
            continue
        try:
            await _invoke(invocation, request, turn, answers, store.objects)
        except MutationError as error:
            failures.append((invocation, str(error)))
    turn.output = encoded(request.obj)
    if turn.output != before:
        turn.reinvoke_all()  # calls all webhooks again, also the one that made the last change
    messages = [_denial_message(one, why) for one, why in failures if one.policy.fails]
    if messages:
        denial = admission_denied(request, "admission request denied by policy")
        details = {**(denial.details or {}), "causes": [{"message": one} for one in messages]}
        raise StatusError(403, "Invalid", messages[0], details)


async def _invoke(
    invocation: Invocation[MutatingPolicy],
    request: AdmissionRequest,
    turn: ReinvocationState,
    answers: AuthorizerCache,
    objects: Objects,
) -> None:
    policy, binding, params = invocation.policy, invocation.binding, invocation.params
    assert binding is not None
    known = await bindings_of(invocation, request, answers, objects)
    if policy.conditions and not await evaluate_with_authorizer(lambda: policy.matches(known), answers):
        return
    named = (params or {}).get("metadata") or {}
    key = (policy.name, binding.name, hash((named.get("namespace"), named.get("name"))))
    if request.again and key not in turn.due:
        return
    before = encoded(request.obj)
    for index, mutation in enumerate(policy.spec["mutations"]):
        if request.obj is None:
            break
        result = await evaluate_with_authorizer(lambda at=index, seen=known: policy.made(at, seen), answers)  # type: ignore[misc]
        await _put(mutation["patchType"], result, invocation.seen, request)
        known = await bindings_of(invocation, request, answers, objects)
    if encoded(request.obj) != before:
        turn.reinvoke_all()
        request.changed = True
    if policy.spec.get("reinvocationPolicy") == "IfNeeded":
        turn.called.add(key)


async def _put(kind: str, made: Any, info: ResourceInfo, request: AdmissionRequest) -> None:
    obj, _ = await objects_in_version(info, request)
    assert obj is not None
    body = info if request.kind is None else ResourceInfo(*request.kind, plural=info.plural)
    new = applied(obj, made, body) if kind == APPLY else patched(obj, made)
    if new is not obj:
        await replace(request, info, new, strict=True)


def _denial_message(invocation: Invocation[MutatingPolicy], why: str) -> str:
    name = invocation.policy.name
    if invocation.binding is None:
        return f'policy "{name}" denied request: {why}'
    return f"policy '{name}' with binding '{invocation.binding.name}' denied request: {why}"
