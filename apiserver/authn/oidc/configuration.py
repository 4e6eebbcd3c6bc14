"""The AuthenticationConfiguration of `--authentication-config`: trusted JWT issuers and their claim mappings.

Each struct validates itself when decoded, so that errors carry its field path.
"""

from collections.abc import Iterator, Sequence
from functools import lru_cache
from typing import Annotated, Literal

from cryptography import x509
from msgspec import Meta

from apimachinery.cel import types
from apimachinery.cel.ast import CelNode, Ident, Select, nodes
from apimachinery.cel.environment import Environment, Program
from apimachinery.cel.errors import CelCompileError
from apimachinery.cel.types import ObjectTypes
from apimachinery.fields import Path, aggregate
from kinds.custom.rules.decl_types import unescape
from kinds.parts import metadata
from serving import config_file
from serving.config_file import StrictConfig

KIND, VERSIONS = "AuthenticationConfiguration", ("v1", "v1beta1", "v1alpha1")
_RESERVED = (".kubernetes.io", ".k8s.io")

Text = Annotated[str, Meta(min_length=1)]
#: Without user, query and fragment.
Url = Annotated[str, Meta(pattern=r"^https://[^/?#@]+(/[^?#]*)?$")]
UrlOrNone = Annotated[str, Meta(pattern=r"^(https://[^/?#@]+(/[^?#]*)?)?$")]
_USER = types.struct("kubernetes.UserInfo")


@lru_cache(maxsize=2)
def _environment(about_user: bool) -> Environment:
    texts = types.list_of(types.STRING)
    if not about_user:
        return Environment({"claims": types.map_of(types.STRING, types.DYN)})
    user = types.fields(username=types.STRING, uid=types.STRING, groups=texts, extra=types.map_of(types.STRING, texts))
    return Environment({"user": _USER}, ObjectTypes({_USER.name: user}))


def compiled(text: str, about_user: bool = False, is_condition: bool = False) -> Program:
    """Compiles a CEL expression over `claims`, or over `user` if `about_user`. Raises ValueError.

    `claims.example__dot__com` refers to the claim `example.com`; nested fields are escaped likewise.
    """
    try:
        tree = _environment(about_user).checked(text)
    except CelCompileError as error:
        raise ValueError(f"compilation of {text!r} failed: {error}") from None
    if is_condition and tree.type != types.BOOL:
        raise ValueError(f"{text!r} must evaluate to bool")
    for node in _selects(tree):
        node.key = unescape(node.key)
    return Program(text, tree)


def reads(text: str, claim: str) -> bool:
    """Whether the expression uses `claims.NAME`, also as `claims.?NAME`."""
    found = _selects(compiled(text).tree)
    return any(one.field == claim and isinstance(one.operand, Ident) and one.operand.name == "claims" for one in found)


def _selects(tree: CelNode) -> Iterator[Select]:
    return (node for node in nodes(tree) if isinstance(node, Select))


def _check_choice(claim: str, expression: str, is_condition: bool = False) -> None:
    if claim and expression:
        raise ValueError("claim and expression can't both be set")
    if expression:
        compiled(expression, is_condition=is_condition)


def _reject_duplicates(field: str, values: Sequence[str]) -> None:
    if len(set(values)) < len(values):
        raise ValueError(f"{field} contains duplicates")


class Issuer(StrictConfig, frozen=True, kw_only=True):
    url: Url
    discoveryURL: UrlOrNone = ""
    #: CA bundle as PEM; empty to use the system trust store.
    certificateAuthority: str = ""
    audiences: Annotated[tuple[Text, ...], Meta(min_length=1)]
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


class Mapping(StrictConfig, frozen=True):
    """Either a claim, to which the prefix is added, or an expression."""

    claim: str = ""
    prefix: str | None = None
    expression: str = ""

    def __post_init__(self) -> None:
        _check_choice(self.claim, self.expression)
        if (self.claim and self.prefix is None) or (self.expression and self.prefix is not None):
            raise ValueError("a claim needs a prefix, which may be empty, and an expression has none")


class Uid(StrictConfig, frozen=True):
    claim: str = ""
    expression: str = ""

    def __post_init__(self) -> None:
        _check_choice(self.claim, self.expression)


class Extra(StrictConfig, frozen=True):
    key: str
    valueExpression: Text

    def __post_init__(self) -> None:
        compiled(self.valueExpression)
        if wrong := [*metadata.domain_path(self.key, Path("key"))]:
            raise ValueError(aggregate(wrong))
        if self.key != self.key.lower() or f".{self.key.partition('/')[0]}".endswith(_RESERVED):
            raise ValueError("key must be lowercase, and not in a domain of Kubernetes")


class ClaimMappings(StrictConfig, frozen=True):
    username: Mapping
    groups: Mapping = Mapping()
    uid: Uid = Uid()
    extra: tuple[Extra, ...] = ()

    def __post_init__(self) -> None:
        _reject_duplicates("extra", [one.key for one in self.extra])
        if not self.username.claim and not self.username.expression:
            raise ValueError("username needs a claim or an expression")


class ClaimRule(StrictConfig, frozen=True):
    claim: str = ""
    requiredValue: str = ""
    expression: str = ""
    message: str = ""

    def __post_init__(self) -> None:
        _check_choice(self.claim, self.expression, is_condition=True)
        is_invalid = self.message if self.claim else (self.requiredValue or not self.expression)
        if is_invalid:
            raise ValueError("a rule has a claim with requiredValue, or an expression with message")


class UserRule(StrictConfig, frozen=True):
    expression: Text
    message: str = ""

    def __post_init__(self) -> None:
        compiled(self.expression, about_user=True, is_condition=True)


class JwtAuthenticator(StrictConfig, frozen=True):
    issuer: Issuer
    claimMappings: ClaimMappings
    claimValidationRules: tuple[ClaimRule, ...] = ()
    userValidationRules: tuple[UserRule, ...] = ()

    def __post_init__(self) -> None:
        rules = self.claimValidationRules
        _reject_duplicates("claimValidationRules", [one.claim or one.expression for one in rules])
        _reject_duplicates("userValidationRules", [one.expression for one in self.userValidationRules])
        username = self.claimMappings.username.expression
        others = [one.expression for one in rules] + [one.valueExpression for one in self.claimMappings.extra]
        is_verified = any(reads(text, "email_verified") for text in (username, *others) if text)
        if username and reads(username, "email") and not is_verified:
            raise ValueError("an expression must use claims.email_verified if the username's uses claims.email")


class AnonymousPath(StrictConfig, frozen=True):
    path: str = ""


class Anonymous(StrictConfig, frozen=True):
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
    anonymous: Anonymous | None = None

    def __post_init__(self) -> None:
        _reject_duplicates("jwt", [one.issuer.url for one in self.jwt])
        _reject_duplicates("jwt", [one.issuer.discoveryURL for one in self.jwt if one.issuer.discoveryURL])


def parse(data: bytes, own_issuers: Sequence[str]) -> AuthenticationConfiguration:
    """Parses an AuthenticationConfiguration. Raises ValueError for the first error.

    `own_issuers` are the ServiceAccount token issuers, which the file must not reuse.
    """
    found = config_file.decode(data, KIND, VERSIONS, AuthenticationConfiguration)
    for index, one in enumerate(found.jwt):
        if one.issuer.url in own_issuers:
            raise ValueError(f"jwt[{index}].issuer.url: it must not overlap with disallowed issuers")
    return found
