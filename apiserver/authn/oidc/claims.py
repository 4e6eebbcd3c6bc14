"""Derives the user from the claims of a verified token, as the configuration says. Pure."""

from collections.abc import Mapping, Sequence
from typing import Any

from apimachinery.cel.environment import Budget, Program
from apimachinery.cel.errors import CelError
from apiserver.authn.chain import InvalidTokenError
from apiserver.authn.oidc.configuration import JwtAuthenticator, compile_expression
from apiserver.interfaces import User
from serving.client_certificates import CREDENTIAL_ID

Claims = Mapping[str, Any]


class ClaimMapper:
    def __init__(self, config: JwtAuthenticator) -> None:
        self._config = config
        self._mappings = mappings = config.claimMappings
        self._username, self._groups, self._uid = (
            compile_expression(rule.expression) if rule.expression else None
            for rule in (mappings.username, mappings.groups, mappings.uid)
        )
        self._extra = [(rule.key, compile_expression(rule.valueExpression)) for rule in mappings.extra]
        self._claim_rules = [
            (compile_expression(rule.expression), rule.message)
            for rule in config.claimValidationRules
            if rule.expression
        ]
        self._user_rules = [
            (compile_expression(rule.expression, True), rule.message) for rule in config.userValidationRules
        ]

    def user(self, claims: Claims) -> User:
        """Applies the claim mappings and validation rules, and returns the user. Raises `InvalidTokenError`."""
        variables = {"claims": _ints_to_floats(claims)}  # the claims in the form that expressions see
        name = self._map_username(claims, variables)
        groups = self._map_groups(claims, variables)
        uid = (
            _evaluate_string(self._uid, variables)
            if self._uid is not None
            else _string_claim(claims, self._mappings.uid.claim)
        )
        user = User(name, groups, uid, self._map_extra(claims, variables))
        for rule in self._config.claimValidationRules:
            if rule.claim and (rule.claim not in claims or _string_claim(claims, rule.claim) != rule.requiredValue):
                raise InvalidTokenError(f"oidc: the claim {rule.claim} must be {rule.requiredValue}")
        _check_rules(self._claim_rules, variables)
        extra = {key: list(values) for key, values in user.extra.items()}
        _check_rules(self._user_rules, {"user": {"username": name, "uid": uid, "groups": list(groups), "extra": extra}})
        return user

    def _map_username(self, claims: Claims, variables: Claims) -> str:
        if self._username is not None:
            if value := _evaluate_string(self._username, variables):
                return value
            raise InvalidTokenError("oidc: the username expression returned an empty string")
        mapping = self._mappings.username
        name = _string_claim(claims, mapping.claim)
        if mapping.claim == "email" and claims.get("email_verified", True) is not True:
            raise InvalidTokenError("oidc: email not verified")
        return (mapping.prefix or "") + name

    def _map_groups(self, claims: Claims, variables: Claims) -> tuple[str, ...]:
        mapping = self._mappings.groups
        if mapping.claim and mapping.claim in claims:
            return tuple(
                (mapping.prefix or "") + item for item in _as_string_list(claims[mapping.claim], mapping.claim)
            )
        if self._groups is None:
            return ()
        return tuple(filter(None, _as_string_list(_run(self._groups, variables), self._groups.text)))

    def _map_extra(self, claims: Claims, variables: Claims) -> dict[str, tuple[str, ...]]:
        extra: dict[str, tuple[str, ...]] = {}
        if isinstance(claims.get("jti"), str) and claims["jti"]:
            extra[CREDENTIAL_ID] = (f"JTI={claims['jti']}",)
        for key, program in self._extra:
            if value := tuple(filter(None, _as_string_list(_run(program, variables), program.text))):
                extra[key] = value
        return extra


def _run(program: Program, variables: Claims) -> Any:
    try:
        return program.run(variables, Budget())
    except CelError as error:
        raise InvalidTokenError(f"oidc: expression '{program.text}' resulted in error: {error}") from None


def _evaluate_string(program: Program, variables: Claims) -> str:
    value = _run(program, variables)
    if not isinstance(value, str):
        raise InvalidTokenError(f"oidc: expression '{program.text}' must return a string")
    return value


def _check_rules(rules: Sequence[tuple[Program, str]], variables: Claims) -> None:
    for program, message in rules:
        if _run(program, variables) is not True:
            raise InvalidTokenError(f"oidc: validation expression '{program.text}' failed: {message}")


def _as_string_list(value: Any, source: str) -> list[str]:
    """Normalizes None, a string or a list of strings to a list. Raises InvalidTokenError for other values."""
    values = [] if value is None else value if isinstance(value, list) else [value]
    if not all(isinstance(item, str) for item in values):
        raise InvalidTokenError(f"oidc: {source} must be a string or a list of strings")
    return values


def _string_claim(claims: Claims, name: str) -> str:
    """The value of a claim; "" if none is requested."""
    if not name:
        return ""
    if name not in claims or not isinstance(value := claims[name], str | None):
        raise InvalidTokenError(f"oidc: the claim {name} is missing or not a string")
    return value or ""


def _ints_to_floats(value: Any) -> Any:
    """Expressions see all numbers as doubles, as in upstream."""
    if isinstance(value, Mapping):
        return {key: _ints_to_floats(item) for key, item in value.items()}
    if isinstance(value, list):
        return [_ints_to_floats(item) for item in value]
    return float(value) if isinstance(value, int) and not isinstance(value, bool) else value
