"""The ValidatingAdmissionPolicy and MutatingAdmissionPolicy plugins.

Most clusters have no policies, so the evaluation code is imported with the first policy. If no rule matches, a request
costs one dictionary lookup.
"""

from typing import Any, ClassVar

from apimachinery import Obj
from apiserver.admission.chain import Plugin, PluginDependencies
from apiserver.admission.policies.store import PolicyStore
from apiserver.admission.versioned_objects import ReinvocationState
from apiserver.interfaces import AdmissionRequest, Operation


class _PolicyPlugin(Plugin):
    configured_by: ClassVar[tuple[str, str]]
    subresources = None

    def __init__(self, dependencies: PluginDependencies) -> None:
        super().__init__(dependencies)
        self._store: PolicyStore[Any] = PolicyStore(
            dependencies.objects, dependencies.catalog, self.configured_by[1], self._compile
        )
        self.listeners = self._store.listeners

    def _compile(self, obj: Obj) -> Any:
        """Returns the compiled form of a policy object. Implemented by subclasses."""


class ValidatingPolicies(_PolicyPlugin):
    name = "ValidatingAdmissionPolicy"
    configured_by = ("admissionregistration.k8s.io", "validatingadmissionpolicies")
    operations = frozenset(Operation)

    def _compile(self, obj: Obj) -> Any:
        from apiserver.admission.policies.validating import ValidatingPolicy

        return ValidatingPolicy(obj)

    async def validate(self, request: AdmissionRequest) -> None:
        if self._store.candidates(request)[0]:
            from apiserver.admission.policies.validating import validate

            await validate(self._store, self._authorizer, request)


class MutatingPolicies(_PolicyPlugin):
    """The MutatingAdmissionPolicy plugin. It is reinvoked if a later plugin changes the object."""

    name = "MutatingAdmissionPolicy"
    configured_by = ("admissionregistration.k8s.io", "mutatingadmissionpolicies")

    def _compile(self, obj: Obj) -> Any:
        from apiserver.admission.policies.mutating import MutatingPolicy

        return MutatingPolicy(obj)

    async def mutate(self, request: AdmissionRequest) -> None:
        if self._store.candidates(request)[0]:
            from apiserver.admission.policies.mutating import mutate

            reinvocation: ReinvocationState = request.plugin_state.setdefault(self.name, ReinvocationState())
            reinvocation.begin(request)
            await mutate(self._store, self._authorizer, request, reinvocation)
