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
    canonical_json,
    matches_namespace_selector,
    matches_object_selector,
    objects_in_version,
    replace_request_object,
)
from apiserver.interfaces import AdmissionRequest, Operation
from apiserver.request.metrics import record_wait_time
from apiserver.webhooks import admission_review as review
from apiserver.webhooks.client import WebhookError, parse_client_config
from apiserver.webhooks.matching import Webhook, WebhookIndex, WebhookInvocation, rule_attributes

if TYPE_CHECKING:
    from apiserver.webhooks.credentials import WebhookCredentials

log = logging.getLogger(__name__)


class WebhookCallError(Exception):
    """The webhook call failed or its response was invalid; its failurePolicy decides what happens."""

    def __init__(self, hook: Webhook, reason: str) -> None:
        super().__init__(f'failed calling webhook "{hook.name}": {reason}')


class Webhooks(Plugin):
    """Base of the mutating and validating webhook plugins. If no rule matches, a request costs one dict lookup."""

    configured_by: ClassVar[tuple[str, str]]
    kind: ClassVar[str]
    #: Prefix of the keys of audit annotations.
    annotation_prefix: ClassVar[str]
    operations = frozenset(Operation)
    subresources = None

    def __init__(self, dependencies: PluginDependencies) -> None:
        super().__init__(dependencies)
        self._hooks = WebhookIndex(dependencies.objects, self.configured_by[1], dependencies.catalog)
        self.listeners = self._hooks.listeners
        self._client = dependencies.webhooks
        #: Client credentials for webhooks, if the admission configuration names a kubeconfig.
        self.credentials: WebhookCredentials | None = None

    async def _should_call(self, invocation: WebhookInvocation, request: AdmissionRequest) -> bool:
        """Whether selectors and match conditions fit; rules were checked before. Raises StatusError 404, 403."""
        hook = invocation.hook
        if not matches_object_selector(hook.object_selector, request) or not await matches_namespace_selector(
            hook.namespace_selector, request, self._objects
        ):
            return False
        if not hook.conditions:
            return True
        # Imported late: most clusters have no match conditions, and CEL is large.
        from apiserver.admission.policies.cel_variables import (
            AuthorizerCache,
            build_variables,
            evaluate_with_authorizer,
        )

        authorizer_cache = AuthorizerCache(self._authorizer)
        variables = build_variables(
            request, invocation.info, *await objects_in_version(invocation.info, request), authorizer_cache
        )
        conditions = hook.compiled_conditions
        result = await evaluate_with_authorizer(
            lambda: conditions.evaluate(variables, fail=not hook.ignore_failures), authorizer_cache
        )
        if result.error:
            log.warning("match conditions of webhook %s failed, rejecting the request: %s", hook.name, result.error)
            raise admission_denied(request, result.error)
        return result.matches

    async def _call(
        self, invocation: WebhookInvocation, request: AdmissionRequest, mutating: bool
    ) -> review.AdmissionResponse:
        """Calls the webhook and returns its response.

        Raises WebhookCallError, or StatusError for a dry run if the webhook has side effects.
        """
        hook = invocation.hook
        if request.dry_run and hook.side_effects not in ("None", "NoneOnDryRun"):
            raise errors.bad_request(f'admission webhook "{hook.name}" does not support dry run')
        try:
            admission_review = review.build_review(
                request, invocation, *await objects_in_version(invocation.info, request)
            )
        except (review.InvalidReviewError, ValueError) as error:
            raise WebhookCallError(hook, f"could not create admission objects: {error}") from error
        try:
            target = parse_client_config(hook.client_config)
            timeout = min(hook.timeout, request.timeout)
            body = await self._client.call(target, admission_review.body, timeout, credentials=self.credentials)
        except WebhookError as error:
            raise WebhookCallError(hook, f"failed to call webhook: {error}") from error
        try:
            response = review.parse_response(admission_review, body, mutating)
        except review.InvalidReviewError as error:
            raise WebhookCallError(hook, f"received invalid webhook response: {error}") from error
        request.warnings.extend(response.warnings)
        for key, value in response.annotations.items():
            request.annotations.setdefault(f"{hook.name}/{key}", value)
        return response

    async def _dispatch(
        self,
        invocation: WebhookInvocation,
        request: AdmissionRequest,
        index: int,
        on_allowed: Callable[[review.AdmissionResponse], Awaitable[None]] | None = None,
    ) -> None:
        """Calls the webhook at `index`; `on_allowed` gets an allowing response. Raises StatusError."""
        hook = invocation.hook
        started = self._clock.monotonic()
        code = 200
        error_type = ""
        try:
            response = await self._call(invocation, request, on_allowed is not None)
            if not response.allowed:
                code = 400
                error_type = "no_error"
                raise review.webhook_denial_error(hook.name, response.result)
            if on_allowed is not None:
                await on_allowed(response)
        except WebhookCallError as error:
            code = 500
            if hook.ignore_failures:
                log.warning("%s; failing open (failurePolicy: Ignore)", error)
                webhook_telemetry.failed_open.add(hook.name, self.kind)
                webhook_telemetry.annotate_failed_open(request, self.annotation_prefix, index, hook)
                return
            log.warning("%s; failing closed", error)
            error_type = "calling_webhook_error"
            raise errors.internal(error) from None
        except StatusError as error:
            code = error.code
            error_type = error_type or "apiserver_internal_error"
            raise
        finally:
            elapsed = self._clock.monotonic() - started
            record_wait_time(elapsed)
            webhook_telemetry.record_webhook_call(
                hook.name, self.kind, request.operation.value, elapsed, code, error_type
            )


class MutatingWebhooks(Webhooks):
    name = "MutatingAdmissionWebhook"
    configured_by = ("admissionregistration.k8s.io", "mutatingwebhookconfigurations")
    kind = "admit"
    annotation_prefix = webhook_telemetry.MUTATING

    async def mutate(self, request: AdmissionRequest) -> None:
        candidates = self._hooks.candidates(rule_attributes(request))
        if not candidates:
            return
        reinvocation: ReinvocationState = request.plugin_state.setdefault(self.name, ReinvocationState())
        reinvocation.begin(request)
        for index, invocation in enumerate(candidates):
            hook = invocation.hook
            if not await self._should_call(invocation, request) or (
                request.is_reinvocation and hook.key not in reinvocation.to_reinvoke
            ):
                continue
            if await self._call_and_patch(invocation, request, index):
                reinvocation.reinvoke_all()
                request.changed = True
            if hook.reinvoke:
                reinvocation.called.add(hook.key)
        reinvocation.last_output = canonical_json(request.obj)

    async def _call_and_patch(self, invocation: WebhookInvocation, request: AdmissionRequest, index: int) -> bool:
        """Calls one webhook; returns whether it has changed the object."""
        before = canonical_json(request.obj)
        patch = b""
        changed = False

        async def on_allowed(response: review.AdmissionResponse) -> None:
            nonlocal patch
            patch = response.patch
            await apply_webhook_patch(invocation, request, response)

        try:
            await self._dispatch(invocation, request, index, on_allowed)
            changed = canonical_json(request.obj) != before
        finally:
            webhook_telemetry.annotate_mutation(request, index, invocation.hook, patch, changed)
        return changed


class ValidatingWebhooks(Webhooks):
    name = "ValidatingAdmissionWebhook"
    configured_by = ("admissionregistration.k8s.io", "validatingwebhookconfigurations")
    kind = "validating"
    annotation_prefix = webhook_telemetry.VALIDATING

    async def validate(self, request: AdmissionRequest) -> None:
        candidates = self._hooks.candidates(rule_attributes(request))
        relevant = [
            (invocation, index)
            for index, invocation in enumerate(candidates)
            if await self._should_call(invocation, request)
        ]
        if len(relevant) == 1:
            await self._dispatch(relevant[0][0], request, relevant[0][1])
        if len(relevant) < 2:
            return
        started = self._clock.monotonic()
        results = await asyncio.gather(
            *(self._dispatch(invocation, request, index) for invocation, index in relevant), return_exceptions=True
        )
        record_wait_time(self._clock.monotonic() - started)  # the tasks record latency in their own contexts
        for result in results:
            if isinstance(result, BaseException):
                raise result


async def apply_webhook_patch(
    invocation: WebhookInvocation, request: AdmissionRequest, response: review.AdmissionResponse
) -> None:
    """Applies the JSON patch of a mutating webhook's response to the request's object.

    Raises WebhookCallError, or StatusError 500 if the patch cannot be applied.
    """
    hook = invocation.hook
    if not response.patch:
        return
    try:
        operations, _ = json_patch.decode(response.patch)
    except StatusError as error:
        raise WebhookCallError(hook, f"received undecodable patch in webhook response: {error.message}") from None
    if not operations:
        return
    if request.obj is None:
        reason = "attempted to modify the object, which is not supported for this operation"
        raise errors.internal(f'admission webhook "{hook.name}" {reason}')
    if response.patch_type != "JSONPatch":
        raise WebhookCallError(hook, f'unsupported patch type "{response.patch_type}"')
    versioned, _ = await objects_in_version(invocation.info, request)
    try:
        patched = json_patch.apply(versioned, operations)
    except json_patch.PatchError as error:
        raise errors.internal(error) from None
    await replace_request_object(request, invocation.info, patched)
