"""TokenRequest: `create serviceaccounts/token`, used by kubelets and `kubectl create token`."""

import uuid
from collections.abc import Sequence
from typing import Any

from msgspec import Struct

from apimachinery import Obj, errors, timestamps
from apimachinery.fields import SPEC, Path, invalid
from apiserver.authn.service_account import username
from apiserver.interfaces import Admission, AdmissionRequest, Objects, Operation, SubresourceRequest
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


class Issuer(Struct, frozen=True):
    """The settings for issuing tokens. `max_expiration` is in seconds; 0 means no limit."""

    name: str
    key: jwt.PrivateKey
    audiences: Sequence[str]
    maximum: int = 0
    extend: bool = True


class TokenRequests:
    """Issues ServiceAccount tokens. Each TokenRequest passes `admission`, which restricts nodes in particular."""

    def __init__(self, issuer: Issuer, objects: Objects, clock: Clock, rng: Rng, admission: Admission) -> None:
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
        request.options, request.warnings, request.annotations = options, call.warnings, call.annotations
        request.kind = (GROUP, "v1", "TokenRequest")
        await self._admission.mutate(request)
        metadata, spec = dict(body.get("metadata") or {}), dict(body.get("spec") or {})
        if metadata.get("name") not in (None, "", call.name):
            detail = "must match the service account name if specified"
            found = invalid(Path("metadata").child("name"), metadata["name"], detail)
            raise errors.invalid(GROUP, "TokenRequest", call.name, [found])
        account = await self._objects.needed(require("v1", "serviceaccounts"), call.namespace, call.name, newest=True)
        uid = account["metadata"]["uid"]
        if metadata.get("uid") not in (None, "", uid):
            requested_uid = metadata["uid"]
            why = (
                f"the UID in the token request ({requested_uid}) does not match the UID of the service account ({uid})"
            )
            raise errors.conflict("TokenRequest", GROUP, call.name, why)
        spec["audiences"] = list(spec.get("audiences") or self._issuer.audiences)
        spec.setdefault("expirationSeconds", DEFAULT_SECONDS)
        _check(spec)
        now = int(self._clock.now())
        metadata |= {"name": call.name, "namespace": call.namespace, "uid": uid}
        metadata["creationTimestamp"] = timestamps.format(now)
        body |= {"metadata": metadata, "spec": spec}
        await self._admission.validate(request)
        bound = await self._bound(call, spec.get("boundObjectRef"))
        if self._issuer.maximum and spec["expirationSeconds"] > self._issuer.maximum:
            wanted, spec["expirationSeconds"] = spec["expirationSeconds"], self._issuer.maximum
            call.warnings.append(
                f"requested expiration of {wanted} seconds shortened to {self._issuer.maximum} seconds"
            )
        token_id = str(uuid.UUID(int=self._rng.getrandbits(128), version=4))
        token = self._sign(account, bound, spec, now, token_id)
        call.annotations["authentication.kubernetes.io/issued-credential-id"] = f"JTI={token_id}"
        spec.setdefault("boundObjectRef", None)
        status = {"token": token, "expirationTimestamp": timestamps.format(now + spec["expirationSeconds"])}
        return {"kind": "TokenRequest", "apiVersion": f"{GROUP}/v1", **body, "status": status}

    def _sign(self, account: Obj, bound: dict[str, Obj], spec: Obj, now: int, token_id: str) -> str:
        metadata, seconds = account["metadata"], spec["expirationSeconds"]
        private: dict[str, Any] = {"namespace": metadata["namespace"]}
        private |= {kind: reference(bound[kind]) for kind in sorted(bound)}
        private["serviceaccount"] = reference(account)
        ours = set(spec["audiences"]) <= set(self._issuer.audiences)
        if self._issuer.extend and "pod" in bound and seconds == INJECTED_SECONDS and ours:
            # The client should have reloaded the token by `warnafter`; later uses are reported.
            private["warnafter"], seconds = now + seconds, EXTENDED_SECONDS
        claims = {
            "aud": list(spec["audiences"]),
            "exp": now + seconds,
            "iat": now,
            "iss": self._issuer.name,
            "jti": token_id,
            "kubernetes.io": private,
            "nbf": now,
            "sub": username(metadata["namespace"], metadata["name"]),
        }
        return jwt.sign(claims, self._issuer.key)

    async def _bound(self, call: SubresourceRequest, wanted: Obj | None) -> dict[str, Obj]:
        """Returns, by kind, the object whose deletion invalidates the token, and for a pod its node (informational)."""
        if wanted is None:
            return {}
        api_version, kind, name = (wanted.get(key) or "" for key in ("apiVersion", "kind", "name"))
        group, _, version = api_version.rpartition("/")
        if group or kind not in ("Pod", "Node", "Secret"):
            raise errors.bad_request(f"cannot bind token to object of type {group}/{version}, Kind={kind}")
        info = require("v1", f"{kind.lower()}s")
        obj = await self._objects.needed(info, call.namespace if info.namespaced else "", name, newest=True)
        if kind == "Pod" and obj["spec"].get("serviceAccountName") != call.name:
            raise errors.bad_request(
                f'cannot bind token for serviceaccount "{call.name}" to pod running with different serviceaccount name.'
            )
        uid = obj["metadata"]["uid"]
        if wanted.get("uid") not in (None, "", uid):
            raise errors.conflict(
                kind,
                "",
                name,
                f"the UID in the bound object reference ({wanted['uid']}) does not match the UID in record. "
                "The object might have been deleted and then recreated",
            )
        found = {kind.lower(): obj}
        if kind == "Pod" and (node := obj["spec"].get("nodeName")):
            present = await self._objects.find(require("v1", "nodes"), "", node)
            found["node"] = present or {"metadata": {"name": node}}  # it may be gone
        return found


def _check(spec: Obj) -> None:
    seconds, attested, bound = spec["expirationSeconds"], spec.get("attestations"), spec.get("boundObjectRef") or {}
    found = []
    if not MINIMUM_SECONDS <= seconds <= MAXIMUM_SECONDS:
        limit = "less than 10 minutes" if seconds < MINIMUM_SECONDS else "larger than 2^32 seconds"
        found.append(invalid(SPEC.child("expirationSeconds"), seconds, f"may not specify a duration {limit}"))
    if attested and not (bound.get("kind") or "").endswith("WebhookConfiguration"):
        detail = "attestations may only be specified with a webhook bound object reference"
        found.append(invalid(SPEC.child("attestations"), attested, detail))
    if found:
        raise errors.invalid(GROUP, "TokenRequest", "", found)


def reference(obj: Obj) -> dict[str, str]:
    metadata = obj["metadata"]
    return {key: metadata[key] for key in ("name", "uid") if metadata.get(key)}
