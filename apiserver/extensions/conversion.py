"""Webhook conversion of custom resources: sends a ConversionReview and validates the response."""

import uuid
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from apimachinery import Obj, errors
from apimachinery.fields import Path, aggregate, quote
from apimachinery.schema.nodes import DecodeError, DecodeReport
from apiserver.webhooks.client import WebhookClient, WebhookError, parse_client_config
from kinds.parts import metadata as rules

if TYPE_CHECKING:
    from kinds.custom.crd_version import CustomResourceVersion

#: As in upstream.
TIMEOUT_SECONDS = 30.0
_REVIEW_VERSIONS = ("v1", "v1beta1")


class WebhookConverter:
    def __init__(self, client: WebhookClient) -> None:
        self._client = client

    async def convert(self, conversion: Obj, target: "CustomResourceVersion", objs: Sequence[Obj]) -> list[Obj]:
        """Converts custom resources to the version `target` and prunes them. Raises StatusError 500 if the webhook
        fails.
        """
        to_convert = [obj for obj in objs if obj["apiVersion"] != target.api_version]
        if not to_convert:
            return list(objs)
        description = f"conversion webhook for {to_convert[0]['apiVersion']}, Kind={to_convert[0]['kind']}"
        try:
            converted = iter(await self._call_webhook(conversion, target, to_convert, description))
        except WebhookError as error:
            raise errors.internal(str(error)) from error
        return [obj if obj["apiVersion"] == target.api_version else next(converted) for obj in objs]

    async def _call_webhook(
        self, conversion: Obj, target: "CustomResourceVersion", objs: Sequence[Obj], description: str
    ) -> list[Obj]:
        webhook = conversion["webhook"]
        supported = [
            version for version in webhook.get("conversionReviewVersions") or () if version in _REVIEW_VERSIONS
        ]
        if not supported:
            raise WebhookError("no supported conversion review versions")
        uid = str(uuid.uuid4())
        api_version = f"apiextensions.k8s.io/{supported[0]}"
        body = {
            "kind": "ConversionReview",
            "apiVersion": api_version,
            "request": {"uid": uid, "desiredAPIVersion": target.api_version, "objects": list(objs)},
        }
        try:
            response = await self._client.call(parse_client_config(webhook["clientConfig"]), body, TIMEOUT_SECONDS)
            converted = _parse_response(response, api_version, uid)
        except WebhookError as error:
            raise WebhookError(f"{description} failed: {error}") from error
        if len(converted) != len(objs):
            raise WebhookError(f"{description} returned {len(converted)} objects, expected {len(objs)}")
        return [
            _validate_converted(
                obj, original, target, description, f" object at index {index}" if len(objs) > 1 else " object"
            )
            for index, (obj, original) in enumerate(zip(converted, objs, strict=True))
        ]


def _parse_response(review: Obj, api_version: str, uid: str) -> list[Any]:
    response = review.get("response")
    is_strict = api_version.endswith("/v1")
    if is_strict and (review.get("kind"), review.get("apiVersion")) != ("ConversionReview", api_version):
        got = f"{review.get('apiVersion', '')}, Kind={review.get('kind', '')}"
        raise WebhookError(f"expected webhook response of {api_version}, Kind=ConversionReview, got {got}")
    if not isinstance(response, dict):
        raise WebhookError("no response provided")
    if is_strict and response.get("uid") != uid:
        raise WebhookError(f"expected response.uid={quote(uid)}, got {quote(str(response.get('uid', '')))}")
    result = response.get("result") or {}
    if result.get("status") != "Success":
        raise WebhookError(
            result.get("message") or f"response.result.status was '{result.get('status', '')}', not 'Success'"
        )
    return response.get("convertedObjects") or []


def _validate_converted(
    converted: Any, original: Obj, target: "CustomResourceVersion", description: str, object_label: str
) -> Obj:
    """The converted object with the original's metadata: a webhook may change only labels and annotations."""
    prefix = f"{description} returned invalid{' converted' if 'index' in object_label else ''}{object_label}"
    if not isinstance(converted, dict):
        raise WebhookError(f"{prefix}: invalid type")
    if converted.get("apiVersion") != target.api_version:
        got = converted.get("apiVersion", "")
        raise WebhookError(f"{prefix}: invalid groupVersion (expected {target.api_version}, received {got})")
    if converted.get("kind") != original["kind"]:
        raise WebhookError(
            f"{prefix}: invalid kind (expected {original['kind']}, received {converted.get('kind', '')})"
        )
    metadata = converted.get("metadata")
    if not isinstance(metadata, dict):
        raise WebhookError(f"{prefix}: missing metadata in converted object")
    for name, label in (("name", "name"), ("namespace", "namespace"), ("uid", "UID")):
        expected = original["metadata"].get(name) or ""
        got = metadata.get(name) or ""
        if expected != got:
            raise WebhookError(f"{prefix}: must have the same {label}: {expected} != {got}")
    restored = {**converted, "metadata": _restore_metadata(metadata, original["metadata"], prefix)}
    try:
        return target.prune(restored, DecodeReport())
    except DecodeError as error:
        raise WebhookError(f"{prefix}: {error}") from error


def _restore_metadata(converted: Obj, original: Obj, prefix: str) -> Obj:
    result = dict(original)
    for name in ("labels", "annotations"):
        values = converted.get(name)
        if values in (None, {}):
            result.pop(name, None)
            continue
        if not isinstance(values, dict):
            raise WebhookError(f"{prefix}: invalid metadata.{name} in converted object")
        for key, value in values.items():
            if not isinstance(value, str):
                raise WebhookError(f"{prefix}: metadata.{name}[{key}] must be a string in converted object")
        if values != (original.get(name) or {}):
            validate = rules.validate_labels if name == "labels" else rules.validate_annotations
            if field_errors := [*validate(values, Path("metadata", name))]:
                raise WebhookError(f"{prefix}: {aggregate(field_errors)}")
        result[name] = values
    return result
