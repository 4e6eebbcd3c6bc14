"""MutatingAdmissionPolicies: their expressions return a JSON patch, or a configuration to apply."""

from collections.abc import Iterator
from functools import cached_property, partial
from typing import Any

from apimachinery import Obj
from apimachinery.cel import types
from apimachinery.cel.environment import Budget
from apimachinery.cel.errors import CelError
from apimachinery.decode import decode_typed
from apimachinery.errors import StatusError
from apimachinery.patch import json_patch, managed_fields, structured_merge
from apimachinery.resources import ResourceInfo
from apimachinery.schema.nodes import DecodeError, Field
from apiserver.admission.chain import admission_denied
from apiserver.admission.policies.cel_variables import (
    AuthorizerCache,
    CelVariables,
    build_policy_variables,
    evaluate_with_authorizer,
)
from apiserver.admission.policies.store import CompiledPolicy, PolicyInvocation, PolicyStore
from apiserver.admission.versioned_objects import (
    ReinvocationState,
    canonical_json,
    objects_in_version,
    replace_request_object,
)
from apiserver.interfaces import AdmissionRequest, Authorizer, InternalObjectClient
from kinds.admissionregistration.expressions.composition import CompositedCompiler
from kinds.admissionregistration.expressions.conditions import CompilationResult
from kinds.admissionregistration.expressions.mutation import JSON_PATCH, OBJECT, check_type_names, to_json

APPLY = "ApplyConfiguration"
_RESULT_TYPES = {APPLY: (OBJECT,), "JSONPatch": (types.list_of(JSON_PATCH),)}


class MutationError(Exception):
    """A mutation could not be made; the policy's failurePolicy decides what happens then."""


class MutatingPolicy(CompiledPolicy):
    """A MutatingAdmissionPolicy with its compiled CEL mutation expressions."""

    @cached_property
    def _programs(self) -> tuple[CompositedCompiler, list[CompilationResult | None]]:
        expressions = CompositedCompiler(self.spec)
        mutations = []
        for mutation in self.spec["mutations"]:
            kind = mutation["patchType"]
            part = mutation.get("applyConfiguration" if kind == APPLY else "jsonPatch") or {}
            mutations += expressions.compile([part.get("expression") or ""], _RESULT_TYPES[kind], patches=True)
        return expressions, mutations

    def matches(self, variables: CelVariables) -> bool:
        """Evaluates the match conditions. Raises `MutationError` or `DecisionNeededError`."""
        match = self.conditions.evaluate(variables, fail=self.fail_closed)
        if match.error:
            raise MutationError(match.error)
        return match.matches

    def evaluate_mutation(self, index: int, variables: CelVariables) -> Any:
        """Evaluates the mutation at `index` to a JSON patch or apply configuration.

        Raises `MutationError` or `DecisionNeededError`.
        """
        expressions, mutations = self._programs
        expression = mutations[index]
        budget = Budget()
        try:
            return (
                expression.run(expressions.bind_variables(variables.with_variables, budget), budget)
                if expression is not None
                else []
            )
        except CelError as error:
            raise MutationError(str(error)) from error


def apply_json_patch(obj: Obj, operations: list[Any]) -> Obj:
    """Applies a JSON patch. Returns the object unchanged if a `test` operation fails. Raises `MutationError`."""
    patch = []
    try:
        for operation in operations:
            value = operation.get("value")
            if value is not None:
                check_type_names(value, getattr(value, "name", ""))
            patch.append({name: to_json(field_value) for name, field_value in operation.items()})
        return json_patch.apply(obj, patch)
    except json_patch.PatchTestFailedError:
        return obj
    except json_patch.PatchError as error:
        raise MutationError(f"JSON Patch: {error}") from error
    except CelError as error:
        raise MutationError(str(error)) from error


def apply_configuration(obj: Obj, configuration: Any, info: ResourceInfo) -> Obj:
    """Returns the object with an apply configuration merged in, as by server-side apply. Raises `MutationError`."""
    try:
        check_type_names(configuration, OBJECT.name)
        patch = {**to_json(configuration), "apiVersion": info.api_version, "kind": info.kind}
        decoded = decode_typed(info, patch, partial=True)
    except CelError as error:
        raise MutationError(str(error)) from error
    except DecodeError as error:
        raise MutationError(f"error applying patch: failed to convert patch object to typed object: {error}") from None
    if decoded.unknown:
        name = decoded.unknown[0].partition(" field ")[2].strip('"')
        detail = "error applying patch: failed to convert patch object to typed object"
        raise MutationError(f"{detail}: .{name}: field not declared in schema")
    root = managed_fields.root_schema(info)
    if atomic_paths := ", ".join(_find_atomic_paths(patch, root, "")):
        detail = "may not mutate atomic arrays, maps or structs"
        raise MutationError(f"error applying patch: invalid ApplyConfiguration: {detail}: {atomic_paths}")
    try:
        return structured_merge.merge(obj, decoded.obj, root)
    except structured_merge.MissingListKeyError as error:
        raise MutationError(f"error applying patch: {error}") from None


def _find_atomic_paths(value: Any, field: Field, path: str) -> Iterator[str]:
    """The atomic lists and maps in a configuration, which would replace more than the configuration names."""
    if isinstance(value, dict):
        if path and not structured_merge.is_granular_map(value, field):
            yield path
        for name, child in value.items():
            yield from _find_atomic_paths(child, structured_merge.child_schema(field, name), f"{path}.{name}")
    elif structured_merge.is_associative_list(value, field):
        for index, child in enumerate(value):
            yield from _find_atomic_paths(child, structured_merge.list_item_schema(field), f"{path}[{index}]")
    elif isinstance(value, list):
        yield path


async def mutate(
    store: PolicyStore[MutatingPolicy],
    authorizer: Authorizer,
    request: AdmissionRequest,
    reinvocation: ReinvocationState,
) -> None:
    """Applies all matching MutatingAdmissionPolicies to the request's object. Raises StatusError to deny it."""
    authorizer_cache = AuthorizerCache(authorizer)
    failures = []
    before = canonical_json(request.obj)
    async for invocation in store.invocations(request):
        if invocation.config_error:
            failures.append((invocation, invocation.config_error))
            continue
        try:
            await _invoke(invocation, request, reinvocation, authorizer_cache, store.objects)
        except MutationError as error:
            failures.append((invocation, str(error)))
    reinvocation.last_output = canonical_json(request.obj)
    if reinvocation.last_output != before:
        reinvocation.reinvoke_all()  # calls all webhooks again, also the one that made the last change
    messages = [_denial_message(failed, reason) for failed, reason in failures if failed.policy.fail_closed]
    if messages:
        denial = admission_denied(request, "admission request denied by policy")
        details = {**(denial.details or {}), "causes": [{"message": message} for message in messages]}
        raise StatusError(403, "Invalid", messages[0], details)


async def _invoke(
    invocation: PolicyInvocation[MutatingPolicy],
    request: AdmissionRequest,
    reinvocation: ReinvocationState,
    authorizer_cache: AuthorizerCache,
    objects: InternalObjectClient,
) -> None:
    policy = invocation.policy
    binding = invocation.binding
    params = invocation.params
    assert binding is not None
    variables = await build_policy_variables(invocation, request, authorizer_cache, objects)
    if policy.conditions and not await evaluate_with_authorizer(lambda: policy.matches(variables), authorizer_cache):
        return
    param_metadata = (params or {}).get("metadata") or {}
    key = (policy.name, binding.name, hash((param_metadata.get("namespace"), param_metadata.get("name"))))
    if request.is_reinvocation and key not in reinvocation.to_reinvoke:
        return
    before = canonical_json(request.obj)
    for index, mutation in enumerate(policy.spec["mutations"]):
        if request.obj is None:
            break
        result = await evaluate_with_authorizer(partial(policy.evaluate_mutation, index, variables), authorizer_cache)
        await _apply_mutation(mutation["patchType"], result, invocation.matched_resource, request)
        variables = await build_policy_variables(invocation, request, authorizer_cache, objects)
    if canonical_json(request.obj) != before:
        reinvocation.reinvoke_all()
        request.changed = True
    if policy.spec.get("reinvocationPolicy") == "IfNeeded":
        reinvocation.called.add(key)


async def _apply_mutation(patch_type: str, patch: Any, info: ResourceInfo, request: AdmissionRequest) -> None:
    obj, _ = await objects_in_version(info, request)
    assert obj is not None
    body_info = info if request.kind is None else ResourceInfo(*request.kind, plural=info.plural)
    new = apply_configuration(obj, patch, body_info) if patch_type == APPLY else apply_json_patch(obj, patch)
    if new is not obj:
        await replace_request_object(request, info, new, strict=True)


def _denial_message(invocation: PolicyInvocation[MutatingPolicy], reason: str) -> str:
    name = invocation.policy.name
    if invocation.binding is None:
        return f'policy "{name}" denied request: {reason}'
    return f"policy '{name}' with binding '{invocation.binding.name}' denied request: {reason}"
