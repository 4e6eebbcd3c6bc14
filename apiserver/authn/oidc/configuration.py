"""The AuthenticationConfiguration of `--authentication-config`: trusted JWT issuers and their claim mappings.

Each struct validates itself when decoded, so that errors carry its field path.
"""

from collections.abc import Iterator, Sequence
from functools import lru_cache
from typing import Annotated, Literal

from cryptography import x509
from msgspec import Meta

from apimachinery.cel import types
from apimachinery.cel.ast import CelNode, Ident, Select, walk_nodes
from apimachinery.cel.environment import Environment, Program
from apimachinery.cel.errors import CelCompileError
from apimachinery.cel.types import ObjectTypes
from apimachinery.fields import Path, aggregate
from kinds.custom.rules.decl_types import unescape_cel_field_name
from kinds.parts import metadata
from serving import config_file
from serving.config_file import StrictConfig

KIND, VERSIONS = "AuthenticationConfiguration", ("v1", "v1beta1", "v1alpha1")
_RESERVED_DOMAINS = (".kubernetes.io", ".k8s.io")

NonEmptyStr = Annotated[str, Meta(min_length=1)]
#: Without user, query and fragment.
Url = Annotated[str, Meta(pattern=r"^https://[^/?#@]+(/[^?#]*)?$")]
UrlOrNone = Annotated[str, Meta(pattern=r"^(https://[^/?#@]+(/[^?#]*)?)?$")]
_USER = types.struct("kubernetes.UserInfo")


@lru_cache(maxsize=2)
def _environment(about_user: bool) -> Environment:
    string_list = types.list_of(types.STRING)
    if not about_user:
        return Environment({"claims": types.map_of(types.STRING, types.DYN)})
    user = types.fields(
        username=types.STRING, uid=types.STRING, groups=string_list, extra=types.map_of(types.STRING, string_list)
    )
    return Environment({"user": _USER}, ObjectTypes({_USER.name: user}))


def compile_expression(text: str, about_user: bool = False, is_condition: bool = False) -> Program:
    """Compiles a CEL expression over `claims`, or over `user` if `about_user`. Raises ValueError.

    `claims.example__dot__com` refers to the claim `example.com`; nested fields are escaped likewise.
    """
    try:
        tree = _environment(about_user).parse_and_check(text)
    except CelCompileError as error:
        raise ValueError(f"compilation of {text!r} failed: {error}") from None
    if is_condition and tree.type != types.BOOL:
        raise ValueError(f"{text!r} must evaluate to bool")
    for node in _selects(tree):
        node.key = unescape_cel_field_name(node.key)
    return Program(text, tree)


def uses_claim(text: str, claim: str) -> bool:
    """Whether the expression uses `claims.NAME`, also as `claims.?NAME`."""
    selects = _selects(compile_expression(text).tree)
    return any(
        node.field == claim and isinstance(node.operand, Ident) and node.operand.name == "claims" for node in selects
    )


def _selects(tree: CelNode) -> Iterator[Select]:
    return (node for node in walk_nodes(tree) if isinstance(node, Select))


def _check_claim_or_expression(claim: str, expression: str, is_condition: bool = False) -> None:
    if claim and expression:
        raise ValueError("claim and expression can't both be set")
    if expression:
        compile_expression(expression, is_condition=is_condition)


def _reject_duplicates(field: str, values: Sequence[str]) -> None:
    if len(set(values)) < len(values):
        raise ValueError(f"{field} contains duplicates")


class Issuer(StrictConfig, frozen=True, kw_only=True):
    url: Url
    discoveryURL: UrlOrNone = ""
    #: CA bundle as PEM; empty to use the system trust store.
    certificateAuthority: str = ""
    audiences: Annotated[tuple[NonEmptyStr, ...], Meta(min_length=1)]
    audienceMatchPolicy: Literal["", "MatchAny"] = ""
    egressSelectorType: str = ""

    def __post_init__(self) -> None:
        if self.egressSelectorType:
            raise ValueError("egress selectors are not supported here: the apiserver connects to the issuer itself")
        _reject_duplicates("audiences", self.audiences)
        if len(self.audiences) > 1 and not self.audienceMatchPolicy:
            raise ValueError("audienceMatchPolicy must be MatchAny for multiple audiences")
        if self.discoveryURL and self.discoveryURL.rstrip("/") == self.url.rstrip("/"):
            raise ValueError("discoveryURL must be different from url")
        if self.certificateAuthority:
            x509.load_pem_x509_certificates(self.certificateAuthority.encode())


class PrefixedClaimOrExpression(StrictConfig, frozen=True):
    """Maps a JWT to a user attribute, either from a `claim` with a `prefix` prepended or by a CEL `expression`."""

    claim: str = ""
    prefix: str | None = None
    expression: str = ""

    def __post_init__(self) -> None:
        _check_claim_or_expression(self.claim, self.expression)
        if (self.claim and self.prefix is None) or (self.expression and self.prefix is not None):
            raise ValueError("a claim needs a prefix, which may be empty, and an expression has none")


class UidClaimMapping(StrictConfig, frozen=True):
    claim: str = ""
    expression: str = ""

    def __post_init__(self) -> None:
        _check_claim_or_expression(self.claim, self.expression)


class ExtraClaimMapping(StrictConfig, frozen=True):
    key: str
    valueExpression: NonEmptyStr

    def __post_init__(self) -> None:
        compile_expression(self.valueExpression)
        if field_errors := [*metadata.validate_domain_prefixed_path(self.key, Path("key"))]:
            raise ValueError(aggregate(field_errors))
        if self.key != self.key.lower() or f".{self.key.partition('/')[0]}".endswith(_RESERVED_DOMAINS):
            raise ValueError("key must be lowercase, and not in a domain of Kubernetes")


class ClaimMappings(StrictConfig, frozen=True):
    username: PrefixedClaimOrExpression
    groups: PrefixedClaimOrExpression = PrefixedClaimOrExpression()
    uid: UidClaimMapping = UidClaimMapping()
    extra: tuple[ExtraClaimMapping, ...] = ()

    def __post_init__(self) -> None:
        _reject_duplicates("extra", [entry.key for entry in self.extra])
        if not self.username.claim and not self.username.expression:
            raise ValueError("username needs a claim or an expression")


class ClaimValidationRule(StrictConfig, frozen=True):
    claim: str = ""
    requiredValue: str = ""
    expression: str = ""
    message: str = ""

    def __post_init__(self) -> None:
        _check_claim_or_expression(self.claim, self.expression, is_condition=True)
        is_invalid = self.message if self.claim else (self.requiredValue or not self.expression)
        if is_invalid:
            raise ValueError("a rule has a claim with requiredValue, or an expression with message")


class UserValidationRule(StrictConfig, frozen=True):
    expression: NonEmptyStr
    message: str = ""

    def __post_init__(self) -> None:
        compile_expression(self.expression, about_user=True, is_condition=True)


class JwtAuthenticator(StrictConfig, frozen=True):
    issuer: Issuer
    claimMappings: ClaimMappings
    claimValidationRules: tuple[ClaimValidationRule, ...] = ()
    userValidationRules: tuple[UserValidationRule, ...] = ()

    def __post_init__(self) -> None:
        rules = self.claimValidationRules
        _reject_duplicates("claimValidationRules", [entry.claim or entry.expression for entry in rules])
        _reject_duplicates("userValidationRules", [entry.expression for entry in self.userValidationRules])
        username = self.claimMappings.username.expression
        others = [entry.expression for entry in rules] + [entry.valueExpression for entry in self.claimMappings.extra]
        is_verified = any(uses_claim(text, "email_verified") for text in (username, *others) if text)
        if username and uses_claim(username, "email") and not is_verified:
            raise ValueError("an expression must use claims.email_verified if the username's uses claims.email")


class AnonymousPath(StrictConfig, frozen=True):
    path: str = ""


class AnonymousAuthConfig(StrictConfig, frozen=True):
    enabled: bool = False
    #: Paths that allow anonymous requests; empty means all.
    conditions: tuple[AnonymousPath, ...] = ()

    def __post_init__(self) -> None:
        if self.conditions and not self.enabled:
            raise ValueError("enabled should be set to true when conditions are defined")


class AuthenticationConfiguration(StrictConfig, frozen=True):
    apiVersion: str
    kind: str
    jwt: tuple[JwtAuthenticator, ...] = ()
    anonymous: AnonymousAuthConfig | None = None

    def __post_init__(self) -> None:
        _reject_duplicates("jwt", [entry.issuer.url for entry in self.jwt])
        _reject_duplicates("jwt", [entry.issuer.discoveryURL for entry in self.jwt if entry.issuer.discoveryURL])


def parse(data: bytes, own_issuers: Sequence[str]) -> AuthenticationConfiguration:
    """Parses an AuthenticationConfiguration. Raises ValueError for the first error.

    `own_issuers` are the ServiceAccount token issuers, which the file must not reuse.
    """
    config = config_file.decode(data, KIND, VERSIONS, AuthenticationConfiguration)
    for index, authenticator in enumerate(config.jwt):
        if authenticator.issuer.url in own_issuers:
            raise ValueError(f"jwt[{index}].issuer.url: it must not overlap with disallowed issuers")
    return config
