"""The flags `--oidc-*` and `--authentication-config`, and what they configure."""

from collections.abc import Sequence
from pathlib import Path
from typing import Any

import orjson

from apiserver.authn.chain import TokenChain, TokenIdentity
from apiserver.authn.oidc import configuration
from apiserver.authn.oidc.configuration import AuthenticationConfiguration
from apiserver.authn.oidc.tokens import ALGORITHMS, IssuerAuthenticator
from apiserver.config_reload import ReloadableFile
from component_base.clock import Clock
from component_base.flags import Values
from serving.config_file import GROUP

_FLAG = "authentication-config"


class OidcAuthenticator:
    """Accepts the tokens of all configured issuers."""

    def __init__(self, values: Values, clock: Clock) -> None:
        """Raises OSError, or ValueError that names the flag."""
        self._clock = clock
        self._own = tuple(values["service-account-issuer"])
        self._file: ReloadableFile | None = None
        self._algorithms: Sequence[str] = ALGORITHMS
        if values[_FLAG]:
            if given := [name for name in values if name.startswith("oidc-") and values.given(name)]:
                raise ValueError(f"--{_FLAG} and --{given[0]} are mutually exclusive")
            self._file = ReloadableFile(_FLAG, values[_FLAG], "authentication", clock)
            chosen = self._file.first(lambda content: configuration.parse(content, self._own))
            if chosen.anonymous is not None and values.given("anonymous-auth"):
                raise self._file.refusal("anonymous: --anonymous-auth must not be set as well")
        else:
            self._algorithms = values["oidc-signing-algs"]
            try:
                chosen = configuration.parse(_file_of(values), self._own)
            except ValueError as error:
                raise ValueError(f"--oidc-issuer-url: {error}") from None
        #: None: the flag --anonymous-auth decides.
        self.anonymous = chosen.anonymous
        self._members = self._made(chosen)
        #: The issuers before the last change of the file. Requests may still use them, so the next change closes them.
        self._replaced: list[IssuerAuthenticator] = []

    def _made(self, chosen: AuthenticationConfiguration) -> list[IssuerAuthenticator]:
        return [IssuerAuthenticator(one, self._algorithms, self._clock) for one in chosen.jwt]

    async def authenticate_token(self, token: str, audiences: Sequence[str]) -> TokenIdentity | None:
        return await TokenChain(self._members).authenticate_token(token, audiences)

    async def run(self) -> None:
        """Reloads `--authentication-config` whenever it changes, if the flag is set."""
        if self._file is not None:
            await self._file.run(self.use)

    async def use(self, content: bytes) -> None:
        """Replaces the issuers. Raises ValueError for an invalid file, and keeps the earlier issuers."""
        found = configuration.parse(content, self._own)
        if found.anonymous != self.anonymous:
            raise ValueError("anonymous: changing this field requires an apiserver restart")
        unused, self._replaced, self._members = self._replaced, self._members, self._made(found)
        for one in unused:
            await one.close()

    async def close(self) -> None:
        for one in (*self._replaced, *self._members):
            await one.close()


def _file_of(values: Values) -> bytes:
    """Converts the `--oidc-*` flags to a serialized AuthenticationConfiguration."""
    url, client = values["oidc-issuer-url"], values["oidc-client-id"]
    if not url or not client:
        raise ValueError("it and --oidc-client-id must be specified together when any --oidc-* is set")
    if unknown := [name for name in values["oidc-signing-algs"] if name not in ALGORITHMS]:
        raise ValueError(f"--oidc-signing-algs: {unknown[0]} is not one of {', '.join(ALGORITHMS)}")
    claim, prefix = values["oidc-username-claim"], values["oidc-username-prefix"]
    if not prefix and claim != "email":
        prefix = f"{url}#"
    mappings: dict[str, Any] = {"username": {"claim": claim, "prefix": "" if prefix == "-" else prefix}}
    if values["oidc-groups-claim"]:
        mappings["groups"] = {"claim": values["oidc-groups-claim"], "prefix": values["oidc-groups-prefix"]}
    issuer = {"url": url, "audiences": [client]}
    if values["oidc-ca-file"]:
        issuer["certificateAuthority"] = Path(values["oidc-ca-file"]).read_text()
    rules = [{"claim": name, "requiredValue": value} for name, value in values["oidc-required-claim"].items()]
    one = {"issuer": issuer, "claimMappings": mappings, "claimValidationRules": rules}
    return orjson.dumps({"apiVersion": f"{GROUP}/v1", "kind": configuration.KIND, "jwt": [one]})
