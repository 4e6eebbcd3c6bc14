"""Derives the user from the claims of a verified token, as the configuration says. Pure."""

from collections.abc import Mapping, Sequence
from typing import Any

from apimachinery.cel.environment import Budget, Program
from apimachinery.cel.errors import CelError
from apiserver.authn.chain import InvalidTokenError
from apiserver.authn.oidc.configuration import JwtAuthenticator, compiled
from apiserver.interfaces import User
from serving.client_certificates import CREDENTIAL_ID

Claims = Mapping[str, Any]


class ClaimMapper:
    def __init__(self, chosen: JwtAuthenticator) -> None:
        self._chosen = chosen
        self._mappings = maps = chosen.claimMappings
        self._username, self._groups, self._uid = (
            compiled(one.expression) if one.expression else None for one in (maps.username, maps.groups, maps.uid)
        )
        self._extra = [(one.key, compiled(one.valueExpression)) for one in maps.extra]
        self._claim_rules = [
            (compiled(one.expression), one.message) for one in chosen.claimValidationRules if one.expression
        ]
        self._user_rules = [(compiled(one.expression, True), one.message) for one in chosen.userValidationRules]

    def user(self, claims: Claims) -> User:
        """Applies the claim mappings and validation rules, and returns the user. Raises `InvalidTokenError`."""
        seen = {"claims": _numbers(claims)}  # the claims in the form that expressions see
        name = self._name(claims, seen)
        groups = self._group_names(claims, seen)
        uid = _run_for_text(self._uid, seen) if self._uid is not None else _text(claims, self._mappings.uid.claim)
        user = User(name, groups, uid, self._more(claims, seen))
        for rule in self._chosen.claimValidationRules:
            if rule.claim and (rule.claim not in claims or _text(claims, rule.claim) != rule.requiredValue):
                raise InvalidTokenError(f"oidc: the claim {rule.claim} must be {rule.requiredValue}")
        _check(self._claim_rules, seen)
        extra = {key: list(values) for key, values in user.extra.items()}
        _check(self._user_rules, {"user": {"username": name, "uid": uid, "groups": list(groups), "extra": extra}})
        return user

    def _name(self, claims: Claims, seen: Claims) -> str:
        if self._username is not None:
            if found := _run_for_text(self._username, seen):
                return found
            raise InvalidTokenError("oidc: the username expression returned an empty string")
        wanted = self._mappings.username
        name = _text(claims, wanted.claim)
        if wanted.claim == "email" and claims.get("email_verified", True) is not True:
            raise InvalidTokenError("oidc: email not verified")
        return (wanted.prefix or "") + name

    def _group_names(self, claims: Claims, seen: Claims) -> tuple[str, ...]:
        wanted = self._mappings.groups
        if wanted.claim and wanted.claim in claims:
            return tuple((wanted.prefix or "") + one for one in _texts(claims[wanted.claim], wanted.claim))
        if self._groups is None:
            return ()
        return tuple(filter(None, _texts(_run(self._groups, seen), self._groups.text)))

    def _more(self, claims: Claims, seen: Claims) -> dict[str, tuple[str, ...]]:
        extra: dict[str, tuple[str, ...]] = {}
        if isinstance(claims.get("jti"), str) and claims["jti"]:
            extra[CREDENTIAL_ID] = (f"JTI={claims['jti']}",)
        for key, program in self._extra:
            if found := tuple(filter(None, _texts(_run(program, seen), program.text))):
                extra[key] = found
        return extra


def _run(program: Program, seen: Claims) -> Any:
    try:
        return program.run(seen, Budget())
    except CelError as error:
        raise InvalidTokenError(f"oidc: expression '{program.text}' resulted in error: {error}") from None


def _run_for_text(program: Program, seen: Claims) -> str:
    found = _run(program, seen)
    if not isinstance(found, str):
        raise InvalidTokenError(f"oidc: expression '{program.text}' must return a string")
    return found


def _check(rules: Sequence[tuple[Program, str]], seen: Claims) -> None:
    for program, message in rules:
        if _run(program, seen) is not True:
            raise InvalidTokenError(f"oidc: validation expression '{program.text}' failed: {message}")


def _texts(found: Any, source: str) -> list[str]:
    """Normalizes None, a string or a list of strings to a list. Raises InvalidTokenError for other values."""
    listed = [] if found is None else found if isinstance(found, list) else [found]
    if not all(isinstance(one, str) for one in listed):
        raise InvalidTokenError(f"oidc: {source} must be a string or a list of strings")
    return listed


def _text(claims: Claims, name: str) -> str:
    """The value of a claim; "" if none is asked for."""
    if not name:
        return ""
    if name not in claims or not isinstance(found := claims[name], str | None):
        raise InvalidTokenError(f"oidc: the claim {name} is missing or not a string")
    return found or ""


def _numbers(value: Any) -> Any:
    """Expressions see all numbers as doubles, as in upstream."""
    if isinstance(value, Mapping):
        return {key: _numbers(one) for key, one in value.items()}
    if isinstance(value, list):
        return [_numbers(one) for one in value]
    return float(value) if isinstance(value, int) and not isinstance(value, bool) else value
