"""The ServiceAccount token signing flags, and the handlers of TokenRequest and all reviews."""

from collections.abc import Mapping, Sequence
from functools import partial

import orjson
from msgspec import Struct

from apimachinery import Obj, errors
from apiserver.authn.chain import RequestAuthenticator
from apiserver.authn.options import audiences
from apiserver.authz.modes import UnionAuthorizer
from apiserver.interfaces import Admission, InternalObjectClient, SubresourceRequest, VirtualResourceHandler
from apiserver.tokens import reviews
from apiserver.tokens.request import TokenIssuerConfig, TokenRequestHandler
from component_base import jwt
from component_base.clock import Clock
from component_base.flags import FlagSet, FlagValues
from component_base.jwt import VerificationKey
from component_base.rng import Rng


def add_flags(flags: FlagSet) -> None:
    flags.string("service-account-signing-key-file", "", "PEM private key that signs ServiceAccount tokens")
    flags.duration("service-account-max-token-expiration", 0, "maximum token lifetime; 0 means no limit")
    flags.boolean("service-account-extend-token-expiration", True, "tokens that pods mount stay valid for a year")
    flags.string("service-account-jwks-uri", "", "JWKS URI in OIDC discovery; defaults to this apiserver's address")


class TokenEndpoints(Struct, frozen=True):
    """The token and review handlers by (plural, subresource), and the OIDC discovery documents by path."""

    handlers: Mapping[tuple[str, str], VirtualResourceHandler]
    documents: "Mapping[str, StaticResponse]"


def build(
    values: FlagValues,
    objects: InternalObjectClient,
    authenticator: RequestAuthenticator,
    authorizer: UnionAuthorizer,
    clock: Clock,
    external_address: str,
    rng: Rng,
    admission: Admission,
) -> TokenEndpoints:
    """Builds the token and review endpoints. `external_address` is this apiserver's host:port.

    Raises FileNotFoundError or ValueError for invalid flags or key files.
    """
    issuers = values["service-account-issuer"]
    handlers: dict[tuple[str, str], VirtualResourceHandler] = {
        ("tokenreviews", ""): partial(reviews.token_review, authenticator.tokens, audiences(values)),
        ("selfsubjectreviews", ""): partial(reviews.self_subject_review, clock),
        ("subjectaccessreviews", ""): partial(reviews.access_review, authorizer, "SubjectAccessReview"),
        ("localsubjectaccessreviews", ""): partial(reviews.access_review, authorizer, reviews.LOCAL),
        ("selfsubjectaccessreviews", ""): partial(reviews.access_review, authorizer, reviews.SELF),
        ("selfsubjectrulesreviews", ""): partial(reviews.self_subject_rules_review, authorizer),
        ("serviceaccounts", "token"): reject_token_request,
    }
    if values["service-account-signing-key-file"]:
        if not issuers:
            raise ValueError("--service-account-signing-key-file needs --service-account-issuer")
        issuer = TokenIssuerConfig(
            issuers[0],
            jwt.load_private_key(values["service-account-signing-key-file"]),
            audiences(values),
            int(values["service-account-max-token-expiration"]),
            values["service-account-extend-token-expiration"],
        )
        handlers["serviceaccounts", "token"] = TokenRequestHandler(issuer, objects, clock, rng, admission)
    keys = [key for path in values["service-account-key-file"] for key in jwt.load_public_keys(path)]
    uri = values["service-account-jwks-uri"] or f"https://{external_address}{JWKS_PATH}"
    return TokenEndpoints(handlers, oidc_documents(issuers[0], uri, keys) if issuers else {})


async def reject_token_request(call: SubresourceRequest, body: Obj) -> Obj:
    """Rejects a TokenRequest with 404; used if no signing key is configured."""
    raise errors.not_found("serviceaccounts/token", "", call.name)


JWKS_PATH = "/openid/v1/jwks"
CONFIGURATION_PATH = "/.well-known/openid-configuration"
CACHE_CONTROL = "public, max-age=3600"


class StaticResponse(Struct, frozen=True):
    """The response to a GET of a non-resource URL."""

    content_type: str
    body: bytes
    cache_control: str = CACHE_CONTROL


def oidc_documents(issuer: str, jwks_uri: str, keys: Sequence[VerificationKey]) -> dict[str, StaticResponse]:
    """Returns the OIDC discovery document and JWKS by path; empty unless the issuer is an https URL, as
    OIDC requires.
    """
    if not issuer.startswith("https://") or "?" in issuer or "#" in issuer or not keys:
        return {}
    configuration = {
        "issuer": issuer,
        "jwks_uri": jwks_uri,
        "response_types_supported": ["id_token"],
        "subject_types_supported": ["public"],
        "id_token_signing_alg_values_supported": sorted({key.algorithm for key in keys}),
    }
    return {
        CONFIGURATION_PATH: StaticResponse("application/json", orjson.dumps(configuration)),
        JWKS_PATH: StaticResponse("application/jwk-set+json", orjson.dumps({"keys": [key.to_jwk() for key in keys]})),
    }
