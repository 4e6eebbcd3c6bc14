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
    from kinds.custom.version import CustomVersion

#: As in upstream.
TIMEOUT_SECONDS = 30.0
_KNOWN = ("v1", "v1beta1")


class Converter:
    def __init__(self, client: WebhookClient) -> None:
        self._client = client

    async def convert(self, conversion: Obj, target: "CustomVersion", objs: Sequence[Obj]) -> list[Obj]:
        """Converts custom resources to the version `target` and prunes them. Raises StatusError 500 if the webhook
        fails.
        """
        to_convert = [one for one in objs if one["apiVersion"] != target.api_version]
        if not to_convert:
            return list(objs)
        what = f"conversion webhook for {to_convert[0]['apiVersion']}, Kind={to_convert[0]['kind']}"
        try:
            converted = iter(await self._ask(conversion, target, to_convert, what))
        except WebhookError as error:
            raise errors.internal(str(error)) from error
        return [one if one["apiVersion"] == target.api_version else next(converted) for one in objs]

    async def _ask(self, conversion: Obj, target: "CustomVersion", objs: Sequence[Obj], what: str) -> list[Obj]:
        webhook = conversion["webhook"]
        spoken = [one for one in webhook.get("conversionReviewVersions") or () if one in _KNOWN]
        if not spoken:
            raise WebhookError("no supported conversion review versions")
        uid = str(uuid.uuid4())
        api_version = f"apiextensions.k8s.io/{spoken[0]}"
        body = {
            "kind": "ConversionReview",
            "apiVersion": api_version,
            "request": {"uid": uid, "desiredAPIVersion": target.api_version, "objects": list(objs)},
        }
        try:
            response = await self._client.call(parse_client_config(webhook["clientConfig"]), body, TIMEOUT_SECONDS)
            converted = _objects(response, api_version, uid)
        except WebhookError as error:
            raise WebhookError(f"{what} failed: {error}") from error
        if len(converted) != len(objs):
            raise WebhookError(f"{what} returned {len(converted)} objects, expected {len(objs)}")
        return [
            _checked(one, was, target, what, f" object at index {index}" if len(objs) > 1 else " object")
            for index, (one, was) in enumerate(zip(converted, objs, strict=True))
        ]


def _objects(answer: Obj, api_version: str, uid: str) -> list[Any]:
    response, is_strict = answer.get("response"), api_version.endswith("/v1")
    if is_strict and (answer.get("kind"), answer.get("apiVersion")) != ("ConversionReview", api_version):
        got = f"{answer.get('apiVersion', '')}, Kind={answer.get('kind', '')}"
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


def _checked(made: Any, was: Obj, target: "CustomVersion", what: str, which: str) -> Obj:
    """The converted object with the original's metadata: a webhook may change only labels and annotations."""
    head = f"{what} returned invalid{' converted' if 'index' in which else ''}{which}"
    if not isinstance(made, dict):
        raise WebhookError(f"{head}: invalid type")
    if made.get("apiVersion") != target.api_version:
        got = made.get("apiVersion", "")
        raise WebhookError(f"{head}: invalid groupVersion (expected {target.api_version}, received {got})")
    if made.get("kind") != was["kind"]:
        raise WebhookError(f"{head}: invalid kind (expected {was['kind']}, received {made.get('kind', '')})")
    metadata = made.get("metadata")
    if not isinstance(metadata, dict):
        raise WebhookError(f"{head}: missing metadata in converted object")
    for name, word in (("name", "name"), ("namespace", "namespace"), ("uid", "UID")):
        expected, got = was["metadata"].get(name) or "", metadata.get(name) or ""
        if expected != got:
            raise WebhookError(f"{head}: must have the same {word}: {expected} != {got}")
    restored = {**made, "metadata": _metadata(metadata, was["metadata"], head)}
    try:
        return target.prune(restored, DecodeReport())
    except DecodeError as error:
        raise WebhookError(f"{head}: {error}") from error


def _metadata(made: Obj, was: Obj, head: str) -> Obj:
    result = dict(was)
    for name in ("labels", "annotations"):
        given = made.get(name)
        if given in (None, {}):
            result.pop(name, None)
            continue
        if not isinstance(given, dict):
            raise WebhookError(f"{head}: invalid metadata.{name} in converted object")
        for key, value in given.items():
            if not isinstance(value, str):
                raise WebhookError(f"{head}: metadata.{name}[{key}] must be a string in converted object")
        if given != (was.get(name) or {}):
            judge = rules.labels if name == "labels" else rules.valid_annotations
            if found := [*judge(given, Path("metadata", name))]:
                raise WebhookError(f"{head}: {aggregate(found)}")
        result[name] = given
    return result
