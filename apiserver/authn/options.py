"""The flags of authentication, and the chain they configure."""

from typing import TYPE_CHECKING

from msgspec.structs import replace

from apiserver.authn.certificates import RequestHeaderAuthenticator, X509Authenticator
from apiserver.authn.chain import (
    AudienceAgnosticAuthenticator,
    BearerToken,
    RequestAuthenticator,
    TokenAuthenticator,
    TokenChain,
)
from apiserver.authn.opaque_tokens import VERSIONS, BootstrapTokens, TokenFile, TokenWebhook
from apiserver.authn.service_account import ServiceAccountTokens
from apiserver.interfaces import Authenticator, Objects
from apiserver.webhooks.kubeconfig_client import ReviewClient
from component_base import jwt
from component_base.clock import Clock
from component_base.flags import FlagSet, Values
from serving.client_certificates import ClientCaPool, RequestHeaderConfig

if TYPE_CHECKING:
    from apiserver.authn.oidc.options import OidcAuthenticator


def declare(flags: FlagSet) -> None:
    which = "treat requests without credentials as system:anonymous; disabled in AlwaysAllow mode"
    flags.boolean("anonymous-auth", True, which)
    flags.string("client-ca-file", "", "CA bundle that verifies client certificates; the common name is the user")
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


def issuers(values: Values, clock: Clock) -> "OidcAuthenticator | None":
    """The issuers of OpenID Connect; None if no flag names any. Raises OSError, or ValueError that names the flag."""
    if not values["authentication-config"] and not any(values.given(name) for name in values if name[:5] == "oidc-"):
        return None
    from apiserver.authn.oidc.options import (
        OidcAuthenticator,  # lazy import: CEL is slow to load
    )

    return OidcAuthenticator(values, clock)


def build(
    values: Values, objects: Objects, clock: Clock, issued: "OidcAuthenticator | None" = None
) -> RequestAuthenticator:
    """Builds the authenticator chain from the flags. Raises FileNotFoundError or ValueError naming a bad file."""
    members: list[Authenticator] = []
    if values["requestheader-client-ca-file"]:
        pool = ClientCaPool(values["requestheader-client-ca-file"], clock)
        members.append(RequestHeaderAuthenticator(pool, header_names(values)))
    if values["client-ca-file"]:
        members.append(X509Authenticator(ClientCaPool(values["client-ca-file"], clock)))
    tokens = TokenChain(token_members(values, objects, clock, issued))
    members.append(BearerToken(tokens))
    members += [replace(one, is_first=False) for one in members if isinstance(one, RequestHeaderAuthenticator)]
    chosen = issued.anonymous if issued is not None else None
    if chosen is None:
        # anonymous clients and wrong passwords would get full access
        is_open = "AlwaysAllow" in values["authorization-mode"]
        return RequestAuthenticator(members, tokens, values["anonymous-auth"] and not is_open)
    paths = frozenset(one.path for one in chosen.conditions) if chosen.conditions else None
    return RequestAuthenticator(members, tokens, chosen.enabled, paths)


def token_members(
    values: Values, objects: Objects, clock: Clock, issued: "OidcAuthenticator | None" = None
) -> list[TokenAuthenticator]:
    members: list[TokenAuthenticator] = []
    if values["token-auth-file"]:
        members.append(AudienceAgnosticAuthenticator(TokenFile(values["token-auth-file"]), audiences(values)))
    if values["service-account-key-file"]:
        verification = [key for path in values["service-account-key-file"] for key in jwt.load_public_keys(path)]
        accepted = values["service-account-issuer"], audiences(values)
        members.append(ServiceAccountTokens(verification, *accepted, objects, clock, values["service-account-lookup"]))
    if values["enable-bootstrap-token-auth"]:
        members.append(AudienceAgnosticAuthenticator(BootstrapTokens(objects, clock), audiences(values)))
    if issued is not None:
        members.append(AudienceAgnosticAuthenticator(issued, audiences(values)))
    if path := values["authentication-token-webhook-config-file"]:
        version = values["authentication-token-webhook-version"]
        if version not in VERSIONS:
            raise ValueError(f"--authentication-token-webhook-version: {version!r} is not one of {', '.join(VERSIONS)}")
        seconds = values["authentication-token-webhook-cache-ttl"]
        members.append(TokenWebhook(ReviewClient(path, clock), version, audiences(values), clock, seconds))
    return members


def audiences(values: Values) -> tuple[str, ...]:
    """Returns the API audiences; a token must name at least one of them."""
    return tuple(values["api-audiences"] or values["service-account-issuer"][:1])


def header_names(values: Values) -> RequestHeaderConfig:
    username = tuple(name.lower() for name in values["requestheader-username-headers"])
    uid = tuple(name.lower() for name in values["requestheader-uid-headers"])
    group = tuple(name.lower() for name in values["requestheader-group-headers"])
    extra = tuple(name.lower() for name in values["requestheader-extra-headers-prefix"])
    return RequestHeaderConfig(username, uid, group, extra, values["requestheader-allowed-names"])


def client_ca_files(values: Values) -> tuple[str, ...]:
    """Returns the paths of the CA bundles that TLS accepts for client certificates."""
    return tuple(filter(None, (values["client-ca-file"], values["requestheader-client-ca-file"])))
