"""TokenRequest: `create serviceaccounts/token`, used by kubelets and `kubectl create token`."""

import uuid
from collections.abc import Sequence
from typing import Any

from msgspec import Struct

from apimachinery import Obj, errors, timestamps
from apimachinery.fields import SPEC, Path, invalid
from apiserver.authn.service_account import username
from apiserver.interfaces import Admission, AdmissionRequest, InternalObjectClient, Operation, SubresourceRequest
from component_base import jwt
from component_base.clock import Clock
from component_base.rng import Rng
from kinds.resources import require

GROUP = "authentication.k8s.io"
DEFAULT_SECONDS = 3600
MINIMUM_SECONDS = 600
MAXIMUM_SECONDS = 1 << 32
#: The lifetime that the ServiceAccount admission plugin requests. Only this one is extended, since no person has chosen
#: it.
INJECTED_SECONDS = 3607
EXTENDED_SECONDS = 365 * 24 * 3600
_OPTIONS = ("dryRun", "fieldManager", "fieldValidation")


class TokenIssuerConfig(Struct, frozen=True):
    """The settings for issuing tokens. `max_expiration` is in seconds; 0 means no limit."""

    name: str
    key: jwt.PrivateKey
    audiences: Sequence[str]
    max_expiration: int = 0
    extend: bool = True


class TokenRequestHandler:
    """Issues ServiceAccount tokens. Each TokenRequest passes `admission`, which restricts nodes in particular."""

    def __init__(
        self, issuer: TokenIssuerConfig, objects: InternalObjectClient, clock: Clock, rng: Rng, admission: Admission
    ) -> None:
        self._issuer = issuer
        self._admission = admission
        self._objects = objects
        self._clock = clock
        self._rng = rng

    async def __call__(self, call: SubresourceRequest, body: Obj) -> Obj:
        options = {name: [value] if name == "dryRun" else value for name, value in call.query if name in _OPTIONS}
        request = AdmissionRequest(
            Operation.CREATE, call.info, "token", call.namespace, call.name, body, None, call.user, "dryRun" in options
        )
        request.options = options
        request.warnings = call.warnings
        request.annotations = call.annotations
        request.kind = (GROUP, "v1", "TokenRequest")
        await self._admission.mutate(request)
        metadata = dict(body.get("metadata") or {})
        spec = dict(body.get("spec") or {})
        if metadata.get("name") not in (None, "", call.name):
            detail = "must match the service account name if specified"
            field_error = invalid(Path("metadata").child("name"), metadata["name"], detail)
            raise errors.invalid(GROUP, "TokenRequest", call.name, [field_error])
        account = await self._objects.get_or_raise(
            require("v1", "serviceaccounts"), call.namespace, call.name, bypass_cache=True
        )
        uid = account["metadata"]["uid"]
        if metadata.get("uid") not in (None, "", uid):
            requested_uid = metadata["uid"]
            message = (
                f"the UID in the token request ({requested_uid}) does not match the UID of the service account ({uid})"
            )
            raise errors.conflict("TokenRequest", GROUP, call.name, message)
        spec["audiences"] = list(spec.get("audiences") or self._issuer.audiences)
        spec.setdefault("expirationSeconds", DEFAULT_SECONDS)
        _validate_spec(spec)
        now = int(self._clock.now())
        metadata |= {"name": call.name, "namespace": call.namespace, "uid": uid}
        metadata["creationTimestamp"] = timestamps.format(now)
        body |= {"metadata": metadata, "spec": spec}
        await self._admission.validate(request)
        bound = await self._get_bound_objects(call, spec.get("boundObjectRef"))
        if self._issuer.max_expiration and spec["expirationSeconds"] > self._issuer.max_expiration:
            requested_seconds = spec["expirationSeconds"]
            spec["expirationSeconds"] = self._issuer.max_expiration
            call.warnings.append(
                f"requested expiration of {requested_seconds} seconds shortened "
                f"to {self._issuer.max_expiration} seconds"
            )
        token_id = str(uuid.UUID(int=self._rng.getrandbits(128), version=4))
        token = self._sign(account, bound, spec, now, token_id)
        call.annotations["authentication.kubernetes.io/issued-credential-id"] = f"JTI={token_id}"
        spec.setdefault("boundObjectRef", None)
        status = {"token": token, "expirationTimestamp": timestamps.format(now + spec["expirationSeconds"])}
        return {"kind": "TokenRequest", "apiVersion": f"{GROUP}/v1", **body, "status": status}

    def _sign(self, account: Obj, bound: dict[str, Obj], spec: Obj, now: int, token_id: str) -> str:
        metadata = account["metadata"]
        lifetime = spec["expirationSeconds"]
        private: dict[str, Any] = {"namespace": metadata["namespace"]}
        private |= {kind: name_and_uid(bound[kind]) for kind in sorted(bound)}
        private["serviceaccount"] = name_and_uid(account)
        is_api_audience = set(spec["audiences"]) <= set(self._issuer.audiences)
        if self._issuer.extend and "pod" in bound and lifetime == INJECTED_SECONDS and is_api_audience:
            # The client should have reloaded the token by `warnafter`; later uses are reported.
            private["warnafter"] = now + lifetime
            lifetime = EXTENDED_SECONDS
        claims = {
            "aud": list(spec["audiences"]),
            "exp": now + lifetime,
            "iat": now,
            "iss": self._issuer.name,
            "jti": token_id,
            "kubernetes.io": private,
            "nbf": now,
            "sub": username(metadata["namespace"], metadata["name"]),
        }
        return jwt.sign(claims, self._issuer.key)

    async def _get_bound_objects(self, call: SubresourceRequest, bound_ref: Obj | None) -> dict[str, Obj]:
        """Returns, by kind, the object whose deletion invalidates the token, and for a pod its node (informational)."""
        if bound_ref is None:
            return {}
        api_version, kind, name = (bound_ref.get(key) or "" for key in ("apiVersion", "kind", "name"))
        group, _, version = api_version.rpartition("/")
        if group or kind not in ("Pod", "Node", "Secret"):
            raise errors.bad_request(f"cannot bind token to object of type {group}/{version}, Kind={kind}")
        info = require("v1", f"{kind.lower()}s")
        obj = await self._objects.get_or_raise(info, call.namespace if info.namespaced else "", name, bypass_cache=True)
        if kind == "Pod" and obj["spec"].get("serviceAccountName") != call.name:
            raise errors.bad_request(
                f'cannot bind token for serviceaccount "{call.name}" to pod running with different serviceaccount name.'
            )
        uid = obj["metadata"]["uid"]
        if bound_ref.get("uid") not in (None, "", uid):
            raise errors.conflict(
                kind,
                "",
                name,
                f"the UID in the bound object reference ({bound_ref['uid']}) does not match the UID in record. "
                "The object might have been deleted and then recreated",
            )
        objects = {kind.lower(): obj}
        if kind == "Pod" and (node := obj["spec"].get("nodeName")):
            node_obj = await self._objects.find(require("v1", "nodes"), "", node)
            objects["node"] = node_obj or {"metadata": {"name": node}}  # it may be gone
        return objects


def _validate_spec(spec: Obj) -> None:
    seconds = spec["expirationSeconds"]
    attested = spec.get("attestations")
    bound = spec.get("boundObjectRef") or {}
    field_errors = []
    if not MINIMUM_SECONDS <= seconds <= MAXIMUM_SECONDS:
        limit = "less than 10 minutes" if seconds < MINIMUM_SECONDS else "larger than 2^32 seconds"
        field_errors.append(invalid(SPEC.child("expirationSeconds"), seconds, f"may not specify a duration {limit}"))
    if attested and not (bound.get("kind") or "").endswith("WebhookConfiguration"):
        detail = "attestations may only be specified with a webhook bound object reference"
        field_errors.append(invalid(SPEC.child("attestations"), attested, detail))
    if field_errors:
        raise errors.invalid(GROUP, "TokenRequest", "", field_errors)


def name_and_uid(obj: Obj) -> dict[str, str]:
    metadata = obj["metadata"]
    return {key: metadata[key] for key in ("name", "uid") if metadata.get(key)}
