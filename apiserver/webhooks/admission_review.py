"""Builds the AdmissionReview request for a webhook, and validates its response."""

import base64
import uuid
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from apimachinery import Obj
from apimachinery.errors import StatusError
from apimachinery.resources import ResourceInfo
from apimachinery.schema.nodes import BytesNode, DecodeError, DecodeReport, TypeMismatchError
from apiserver.interfaces import AdmissionRequest
from apiserver.webhooks.matching import WebhookInvocation

GROUP = "admission.k8s.io"
VERSIONS = ("v1", "v1beta1")
_OPTIONS = {"CREATE": "CreateOptions", "UPDATE": "UpdateOptions", "DELETE": "DeleteOptions"}


class InvalidReviewError(Exception):
    """The webhook's AdmissionReview response is invalid, or it supports no known review version."""


@dataclass(frozen=True, slots=True)
class AdmissionReview:
    uid: str
    version: str
    body: Obj


@dataclass(frozen=True, slots=True)
class AdmissionResponse:
    allowed: bool
    result: Obj | None = None
    patch: bytes = b""
    patch_type: str = ""
    warnings: tuple[str, ...] = ()
    annotations: Mapping[str, str] = field(default_factory=dict)


def build_review(
    request: AdmissionRequest, invocation: WebhookInvocation, obj: Obj | None, old: Obj | None
) -> AdmissionReview:
    """Builds an AdmissionReview. `obj` and `old` are already in the webhook's version. Raises `InvalidReviewError`."""
    version = next((candidate for candidate in invocation.hook.versions if candidate in VERSIONS), None)
    if version is None:
        raise InvalidReviewError("webhook does not accept known AdmissionReview versions (v1, v1beta1)")
    uid = str(uuid.uuid4())
    body = {**request_fields(request, invocation.info), "uid": uid, "object": obj, "oldObject": old}
    return AdmissionReview(
        uid, version, {"kind": "AdmissionReview", "apiVersion": f"{GROUP}/{version}", "request": body}
    )


def request_fields(request: AdmissionRequest, resource: ResourceInfo) -> Obj:
    """Returns the AdmissionRequest fields, with empty uid and objects. `resource` is the webhook's version."""
    requested_info = request.requested or request.info
    body: Obj = {"uid": "", "kind": _kind(request, resource), "resource": _resource(resource)}
    body["requestKind"], body["requestResource"] = _kind(request, requested_info), _resource(requested_info)
    if request.subresource:
        body["subResource"] = body["requestSubResource"] = request.subresource
    if request.name:
        body["name"] = request.name
    if namespace := admission_namespace(request):
        body["namespace"] = namespace
    kind = _OPTIONS.get(request.operation.value)
    return body | {
        "operation": request.operation.value,
        "userInfo": request.user.to_user_info(),
        "object": None,
        "oldObject": None,
        "dryRun": request.dry_run,
        "options": None if kind is None else {**request.options, "kind": kind, "apiVersion": "meta.k8s.io/v1"},
    }


def admission_namespace(request: AdmissionRequest) -> str:
    """Returns the request's namespace for admission; for a Namespace object, its own name."""
    return request.name if request.info.group_resource == "namespaces" else request.namespace


def _kind(request: AdmissionRequest, info: ResourceInfo) -> Obj:
    group, version, kind = request.kind or info.gvk
    return {"group": group, "version": version, "kind": kind}


def _resource(info: ResourceInfo) -> Obj:
    return {"group": info.group, "version": info.version, "resource": info.plural}


def parse_response(review: AdmissionReview, body: Obj, mutating: bool) -> AdmissionResponse:
    """Validates and parses a webhook's AdmissionReview response. Raises `InvalidReviewError`.

    As in upstream, v1beta1 responses are checked less strictly, since old webhooks rely on that.
    """
    response = body.get("response")
    if not isinstance(response, dict):
        raise InvalidReviewError("webhook response was absent")
    try:
        patch = base64.b64decode(BytesNode().decode(response.get("patch") or "", None, DecodeReport()))
    except (DecodeError, TypeMismatchError):
        raise InvalidReviewError("response.patch is not base64") from None
    patch_type = response.get("patchType")
    if review.version == "v1":
        _verify_v1_response(review, body, response, patch, patch_type, mutating)
    elif patch:
        patch_type = "JSONPatch"
    result = response.get("status")
    warnings = response.get("warnings")
    annotations = response.get("auditAnnotations")
    return AdmissionResponse(
        response.get("allowed") is True,
        result if isinstance(result, dict) else None,
        patch if mutating else b"",
        str(patch_type or ""),
        tuple(str(warning) for warning in warnings) if isinstance(warnings, list) else (),
        {str(key): str(value) for key, value in annotations.items()} if isinstance(annotations, dict) else {},
    )


def _verify_v1_response(
    review: AdmissionReview, body: Obj, response: Obj, patch: bytes, patch_type: Any, mutating: bool
) -> None:
    if response.get("uid") != review.uid:
        raise InvalidReviewError(f'expected response.uid="{review.uid}", got "{response.get("uid") or ""}"')
    expected = f"{GROUP}/{review.version}, Kind=AdmissionReview"
    actual = f"{body.get('apiVersion') or ''}, Kind={body.get('kind') or ''}"
    if actual != expected:
        raise InvalidReviewError(f"expected webhook response of {expected}, got {actual}")
    if not mutating:
        if patch:
            raise InvalidReviewError("validating webhook may not return response.patch")
        if patch_type is not None:
            raise InvalidReviewError("validating webhook may not return response.patchType")
    elif patch and patch_type is None:
        raise InvalidReviewError("webhook returned response.patch but not response.patchType")
    elif not patch and patch_type is not None:
        raise InvalidReviewError("webhook returned response.patchType but not response.patch")
    elif patch_type == "":
        raise InvalidReviewError('webhook returned invalid response.patchType of ""')


def webhook_denial_error(name: str, result: Obj | None) -> StatusError:
    """Builds the "admission webhook denied the request" error from the webhook's Status, with a code of
    at least 400.
    """
    status = result or {}
    code = status.get("code")
    reason = str(status.get("reason") or "")
    message = str(status.get("message") or "")
    text = f'admission webhook "{name}" denied the request'
    text += f": {message or reason}" if message or reason else " without explanation"
    details = status.get("details")
    code = code if isinstance(code, int) and 400 <= code <= 599 else 400
    return StatusError(code, reason, text, details if isinstance(details, dict) else None)
