"""Admission webhooks: mutating ones are called one after the other, validating ones in parallel."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, ClassVar

from apimachinery import errors
from apimachinery.errors import StatusError
from apimachinery.patch import json_patch
from apiserver.admission import webhook_telemetry
from apiserver.admission.chain import Plugin, PluginDependencies, admission_denied
from apiserver.admission.versioned_objects import (
    ReinvocationState,
    encoded,
    in_namespace,
    objects_in_version,
    replace,
    selects,
)
from apiserver.interfaces import AdmissionRequest, Operation
from apiserver.request.metrics import waited
from apiserver.webhooks import admission_review as review
from apiserver.webhooks.client import WebhookError, parse_client_config
from apiserver.webhooks.matching import Invocation, Webhook, WebhookIndex, rule_attributes

if TYPE_CHECKING:
    from apiserver.webhooks.credentials import WebhookCredentials

log = logging.getLogger(__name__)


class WebhookCallError(Exception):
    """The webhook call failed or its response was invalid; its failurePolicy decides what happens."""

    def __init__(self, hook: Webhook, why: str) -> None:
        super().__init__(f'failed calling webhook "{hook.name}": {why}')


class Webhooks(Plugin):
    """Base of the mutating and validating webhook plugins. If no rule matches, a request costs one dict lookup."""

    told_by: ClassVar[tuple[str, str]]
    kind: ClassVar[str]
    #: Prefix of the keys of audit annotations.
    noted_as: ClassVar[str]
    operations = frozenset(Operation)
    subresources = None

    def __init__(self, parts: PluginDependencies) -> None:
        super().__init__(parts)
        self._hooks = WebhookIndex(parts.objects, self.told_by[1], parts.catalog)
        self.listeners = self._hooks.listeners
        self._client = parts.webhooks
        #: Client credentials for webhooks, if the admission configuration names a kubeconfig.
        self.callers: WebhookCredentials | None = None

    async def _concerns(self, invocation: Invocation, request: AdmissionRequest) -> bool:
        """Whether selectors and match conditions fit; rules were checked before. Raises StatusError 404, 403."""
        hook = invocation.hook
        if not selects(hook.objects, request) or not await in_namespace(hook.namespaces, request, self._objects):
            return False
        if not hook.conditions:
            return True
        # Imported late: most clusters have no match conditions, and CEL is large.
        from apiserver.admission.policies.cel_variables import AuthorizerCache, bindings, evaluate_with_authorizer

        answers = AuthorizerCache(self._authorizer)
        known = bindings(request, invocation.info, *await objects_in_version(invocation.info, request), answers)
        conditions = hook.compiled_conditions
        found = await evaluate_with_authorizer(
            lambda: conditions.evaluate(known, fail=not hook.ignore_failures), answers
        )
        if found.error:
            log.warning("match conditions of webhook %s failed, rejecting the request: %s", hook.name, found.error)
            raise admission_denied(request, found.error)
        return found.matches

    async def _call(
        self, invocation: Invocation, request: AdmissionRequest, mutating: bool
    ) -> review.AdmissionResponse:
        """Calls the webhook and returns its response.

        Raises WebhookCallError, or StatusError for a dry run if the webhook has side effects.
        """
        hook = invocation.hook
        if request.dry_run and hook.side_effects not in ("None", "NoneOnDryRun"):
            raise errors.bad_request(f'admission webhook "{hook.name}" does not support dry run')
        try:
            admission_review = review.review_of(
                request, invocation, *await objects_in_version(invocation.info, request)
            )
        except (review.InvalidReviewError, ValueError) as error:
            raise WebhookCallError(hook, f"could not create admission objects: {error}") from error
        try:
            target = parse_client_config(hook.client_config)
            timeout = min(hook.timeout, request.patience)
            body = await self._client.call(target, admission_review.body, timeout, callers=self.callers)
        except WebhookError as error:
            raise WebhookCallError(hook, f"failed to call webhook: {error}") from error
        try:
            response = review.read(admission_review, body, mutating)
        except review.InvalidReviewError as error:
            raise WebhookCallError(hook, f"received invalid webhook response: {error}") from error
        request.warnings.extend(response.warnings)
        for key, value in response.annotations.items():
            request.annotations.setdefault(f"{hook.name}/{key}", value)
        return response

    async def _ask(
        self,
        invocation: Invocation,
        request: AdmissionRequest,
        index: int,
        then: Callable[[review.AdmissionResponse], Awaitable[None]] | None = None,
    ) -> None:
        """Calls the webhook at `index`; `on_allowed` gets an allowing response. Raises StatusError."""
        hook = invocation.hook
        started = self._clock.monotonic()
        code, error_type = 200, ""
        try:
            response = await self._call(invocation, request, then is not None)
            if not response.allowed:
                code, error_type = 400, "no_error"
                raise review.denial(hook.name, response.result)
            if then is not None:
                await then(response)
        except WebhookCallError as error:
            code = 500
            if hook.ignore_failures:
                log.warning("%s; failing open (failurePolicy: Ignore)", error)
                webhook_telemetry.failed_open.add(hook.name, self.kind)
                webhook_telemetry.note_failure(request, self.noted_as, index, hook)
                return
            log.warning("%s; failing closed", error)
            error_type = "calling_webhook_error"
            raise errors.internal(error) from None
        except StatusError as error:
            code, error_type = error.code, error_type or "apiserver_internal_error"
            raise
        finally:
            seconds = self._clock.monotonic() - started
            waited(seconds)
            webhook_telemetry.observe(hook.name, self.kind, request.operation.value, seconds, code, error_type)


class MutatingWebhooks(Webhooks):
    name = "MutatingAdmissionWebhook"
    told_by = ("admissionregistration.k8s.io", "mutatingwebhookconfigurations")
    kind = "admit"
    noted_as = webhook_telemetry.MUTATING

    async def mutate(self, request: AdmissionRequest) -> None:
        candidates = self._hooks.candidates(rule_attributes(request))
        if not candidates:
            return
        turn: ReinvocationState = request.memory.setdefault(self.name, ReinvocationState())
        turn.begin(request)
        for index, invocation in enumerate(candidates):
            hook = invocation.hook
            if not await self._concerns(invocation, request) or (request.again and hook.key not in turn.due):
                continue
            if await self._change(invocation, request, index):
                turn.reinvoke_all()
                request.changed = True
            if hook.reinvoke:
                turn.called.add(hook.key)
        turn.output = encoded(request.obj)

    async def _change(self, invocation: Invocation, request: AdmissionRequest, index: int) -> bool:
        """Calls one webhook; returns whether it has changed the object."""
        before, patch, changed = encoded(request.obj), b"", False

        async def then(answer: review.AdmissionResponse) -> None:
            nonlocal patch
            patch = answer.patch
            await apply(invocation, request, answer)

        try:
            await self._ask(invocation, request, index, then)
            changed = encoded(request.obj) != before
        finally:
            webhook_telemetry.note_mutation(request, index, invocation.hook, patch, changed)
        return changed


class ValidatingWebhooks(Webhooks):
    name = "ValidatingAdmissionWebhook"
    told_by = ("admissionregistration.k8s.io", "validatingwebhookconfigurations")
    kind = "validating"
    noted_as = webhook_telemetry.VALIDATING

    async def validate(self, request: AdmissionRequest) -> None:
        candidates = self._hooks.candidates(rule_attributes(request))
        concerned = [(one, at) for at, one in enumerate(candidates) if await self._concerns(one, request)]
        if len(concerned) == 1:
            await self._ask(concerned[0][0], request, concerned[0][1])
        if len(concerned) < 2:
            return
        started = self._clock.monotonic()
        found = await asyncio.gather(*(self._ask(one, request, at) for one, at in concerned), return_exceptions=True)
        waited(self._clock.monotonic() - started)  # the tasks record latency in their own contexts
        for one in found:
            if isinstance(one, BaseException):
                raise one


async def apply(invocation: Invocation, request: AdmissionRequest, answer: review.AdmissionResponse) -> None:
    """Applies the webhook's patch in place. Raises WebhookCallError, or StatusError 500 for a patch that
    does not fit.
    """
    hook = invocation.hook
    if not answer.patch:
        return
    try:
        operations, _ = json_patch.decode(answer.patch)
    except StatusError as error:
        raise WebhookCallError(hook, f"received undecodable patch in webhook response: {error.message}") from None
    if not operations:
        return
    if request.obj is None:
        why = "attempted to modify the object, which is not supported for this operation"
        raise errors.internal(f'admission webhook "{hook.name}" {why}')
    if answer.patch_type != "JSONPatch":
        raise WebhookCallError(hook, f'unsupported patch type "{answer.patch_type}"')
    seen, _ = await objects_in_version(invocation.info, request)
    try:
        patched = json_patch.apply(seen, operations)
    except json_patch.PatchError as error:
        raise errors.internal(error) from None
    await replace(request, invocation.info, patched)
