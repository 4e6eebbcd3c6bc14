"""The flags of authentication, and the chain they configure."""

from pathlib import Path
from typing import TYPE_CHECKING

from msgspec.structs import replace

from apiserver.authn.certificates import RequestHeaderAuthenticator, X509Authenticator
from apiserver.authn.chain import (
    AudienceAgnosticAuthenticator,
    BearerTokenAuthenticator,
    RequestAuthenticator,
    TokenAuthenticator,
    UnionTokenAuthenticator,
)
from apiserver.authn.inherited import InheritedX509Authenticator
from apiserver.authn.opaque_tokens import VERSIONS, BootstrapTokenAuthenticator, TokenFileAuthenticator, TokenWebhook
from apiserver.authn.service_account import ServiceAccountTokens
from apiserver.interfaces import Authenticator, InternalObjectClient
from apiserver.webhooks.kubeconfig_client import ReviewClient
from component_base import jwt
from component_base.clock import Clock
from component_base.flags import FlagSet, FlagValues
from component_base.processes import read_text_or_empty
from serving.client_certificates import ClientCaPool, RequestHeaderConfig

if TYPE_CHECKING:
    from apiserver.authn.oidc.options import OidcAuthenticator


def add_flags(flags: FlagSet) -> None:
    anonymous_help = "treat requests without credentials as system:anonymous; disabled in AlwaysAllow mode"
    flags.boolean("anonymous-auth", True, anonymous_help)
    flags.string("client-ca-file", "", "CA bundle that verifies client certificates; the common name is the user")
    flags.string("inherited-client-ca-file", "", "client CAs from before a restore, if any: for users, not components")
    flags.string("inherited-service-account-key-file", "", "token keys from before a restore, if any: not for pods")
    flags.string("requestheader-client-ca-file", "", "CA bundle that verifies front-proxy client certificates")
    flags.strings("requestheader-allowed-names", (), "allowed front-proxy common names; empty allows any")
    flags.strings("requestheader-username-headers", ("X-Remote-User",), "headers that hold the user's name")
    flags.strings("requestheader-uid-headers", (), "headers that hold the user's uid")
    flags.strings("requestheader-group-headers", ("X-Remote-Group",), "headers that hold the user's groups")
    flags.strings("requestheader-extra-headers-prefix", ("X-Remote-Extra-",), "prefixes of extra identity headers")
    flags.string("token-auth-file", "", 'CSV of static tokens: token,user,uid,"group1,group2"')
    flags.boolean(
        "enable-bootstrap-token-auth", False, "accept tokens of Secrets of type bootstrap.kubernetes.io/token"
    )
    flags.strings("service-account-issuer", (), "issuer of ServiceAccount tokens; the first signs, all are accepted")
    flags.strings("service-account-key-file", (), "PEM keys that verify ServiceAccount tokens")
    flags.boolean("service-account-lookup", True, "reject legacy tokens whose Secret has been deleted")
    flags.string("authentication-token-webhook-config-file", "", "kubeconfig of the TokenReview webhook")
    flags.string("authentication-token-webhook-version", "v1beta1", "TokenReview API version: v1 or v1beta1")
    flags.duration("authentication-token-webhook-cache-ttl", 120, "how long to cache token webhook responses")
    flags.strings("api-audiences", (), "accepted token audiences; defaults to the ServiceAccount issuer")
    # The flags for OpenID Connect.
    flags.string("authentication-config", "", "path to an AuthenticationConfiguration; replaces --oidc-*")
    flags.string("oidc-issuer-url", "", "https URL of an OpenID Connect issuer whose tokens are accepted")
    flags.string("oidc-client-id", "", "OIDC client ID, the required audience of ID tokens")
    flags.string("oidc-ca-file", "", "CA bundle of the OIDC issuer; defaults to the system trust store")
    flags.string("oidc-username-claim", "sub", "JWT claim to use as the username")
    flags.string("oidc-username-prefix", "", "username prefix; defaults to the issuer's URL and #, - for none")
    flags.string("oidc-groups-claim", "", "JWT claim to use as the user's groups")
    flags.string("oidc-groups-prefix", "", "prefix added to group names")
    flags.strings("oidc-signing-algs", ("RS256",), "accepted signature algorithms")
    flags.mapping("oidc-required-claim", {}, "claims that a token must have, with their values")


def build_oidc(values: FlagValues, clock: Clock) -> "OidcAuthenticator | None":
    """Builds the OpenID Connect authenticator, or returns None if no flag configures one.

    Raises OSError, or ValueError naming the invalid flag.
    """
    if not values["authentication-config"] and not any(values.is_set(name) for name in values if name[:5] == "oidc-"):
        return None
    from apiserver.authn.oidc.options import (
        OidcAuthenticator,  # lazy import: CEL is slow to load
    )

    return OidcAuthenticator(values, clock)


def build(
    values: FlagValues, objects: InternalObjectClient, clock: Clock, oidc: "OidcAuthenticator | None" = None
) -> RequestAuthenticator:
    """Builds the authenticator chain from the flags. Raises FileNotFoundError or ValueError naming a bad file."""
    authenticators: list[Authenticator] = []
    if values["requestheader-client-ca-file"]:
        pool = ClientCaPool(values["requestheader-client-ca-file"], clock)
        authenticators.append(RequestHeaderAuthenticator(pool, request_header_config(values)))
    if values["client-ca-file"]:
        authenticators.append(X509Authenticator(ClientCaPool(values["client-ca-file"], clock)))
    if path := _unless_empty(values["inherited-client-ca-file"]):
        authenticators.append(InheritedX509Authenticator(ClientCaPool(path, clock)))
    tokens = UnionTokenAuthenticator(build_token_authenticators(values, objects, clock, oidc))
    authenticators.append(BearerTokenAuthenticator(tokens))
    authenticators += [
        replace(entry, is_first=False) for entry in authenticators if isinstance(entry, RequestHeaderAuthenticator)
    ]
    anonymous = oidc.anonymous if oidc is not None else None
    if anonymous is None:
        # anonymous clients and wrong passwords would get full access
        always_allow = "AlwaysAllow" in values["authorization-mode"]
        return RequestAuthenticator(authenticators, tokens, values["anonymous-auth"] and not always_allow)
    paths = frozenset(entry.path for entry in anonymous.conditions) if anonymous.conditions else None
    return RequestAuthenticator(authenticators, tokens, anonymous.enabled, paths)


def build_token_authenticators(
    values: FlagValues, objects: InternalObjectClient, clock: Clock, oidc: "OidcAuthenticator | None" = None
) -> list[TokenAuthenticator]:
    authenticators: list[TokenAuthenticator] = []
    if values["token-auth-file"]:
        authenticators.append(
            AudienceAgnosticAuthenticator(TokenFileAuthenticator(values["token-auth-file"]), audiences(values))
        )
    if values["service-account-key-file"]:
        public_keys = [key for path in values["service-account-key-file"] for key in jwt.load_public_keys(path)]
        inherited_file = _unless_empty(values["inherited-service-account-key-file"])
        inherited = jwt.load_public_keys(inherited_file) if inherited_file else []
        accepted = values["service-account-issuer"], audiences(values)
        authenticators.append(
            ServiceAccountTokens(public_keys, *accepted, objects, clock, values["service-account-lookup"], inherited)
        )
    if values["enable-bootstrap-token-auth"]:
        authenticators.append(
            AudienceAgnosticAuthenticator(BootstrapTokenAuthenticator(objects, clock), audiences(values))
        )
    if oidc is not None:
        authenticators.append(AudienceAgnosticAuthenticator(oidc, audiences(values)))
    if path := values["authentication-token-webhook-config-file"]:
        version = values["authentication-token-webhook-version"]
        if version not in VERSIONS:
            raise ValueError(f"--authentication-token-webhook-version: {version!r} is not one of {', '.join(VERSIONS)}")
        ttl = values["authentication-token-webhook-cache-ttl"]
        authenticators.append(TokenWebhook(ReviewClient(path, clock), version, audiences(values), clock, ttl))
    return authenticators


def audiences(values: FlagValues) -> tuple[str, ...]:
    """Returns the API audiences; a token must name at least one of them."""
    return tuple(values["api-audiences"] or values["service-account-issuer"][:1])


def request_header_config(values: FlagValues) -> RequestHeaderConfig:
    username = tuple(name.lower() for name in values["requestheader-username-headers"])
    uid = tuple(name.lower() for name in values["requestheader-uid-headers"])
    group = tuple(name.lower() for name in values["requestheader-group-headers"])
    extra = tuple(name.lower() for name in values["requestheader-extra-headers-prefix"])
    return RequestHeaderConfig(username, uid, group, extra, values["requestheader-allowed-names"])


def client_ca_files(values: FlagValues) -> tuple[str, ...]:
    """Returns the paths of the CA bundles that TLS accepts for client certificates."""
    inherited = _unless_empty(values["inherited-client-ca-file"])
    return tuple(filter(None, (values["client-ca-file"], values["requestheader-client-ca-file"], inherited)))


def _unless_empty(path: str) -> str:
    """Returns the path of an optional file; "" if it is missing or empty."""
    return path if path and read_text_or_empty(Path(path)) else ""
