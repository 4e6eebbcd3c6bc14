"""An issuer of OpenID Connect tokens over TLS that signs whatever claims a test wants."""

from __future__ import annotations

import time
from typing import Any

import jwt
from cryptography.hazmat.primitives.asymmetric import rsa

from tests.integration.https_server import HttpsServer, Request, StubResponse

DISCOVERY = "/.well-known/openid-configuration"


class Issuer(HttpsServer):
    """`answers` maps paths to JSON objects, `texts` to plain texts."""

    def __init__(self) -> None:
        super().__init__(self._answer)
        self.keys: dict[str, rsa.RSAPrivateKey] = {}
        self.answers: dict[str, Any] = {"/keys": {"keys": []}}
        self.texts: dict[str, str] = {}
        self.add()
        self.add_key("one")

    def _answer(self, request: Request) -> StubResponse:
        if request.path in self.texts:
            return StubResponse(200, self.texts[request.path].encode())
        reply = self.answers.get(request.path)
        return StubResponse(404) if reply is None else StubResponse(200, reply)

    def add(self, path: str = "") -> str:
        """Another issuer, below a path, with the same keys; returns its URL."""
        url = self.url + path
        self.answers[path + DISCOVERY] = {"issuer": url, "jwks_uri": f"{self.url}/keys"}
        return url

    def add_key(self, name: str) -> None:
        key = self.keys[name] = rsa.generate_private_key(65537, 2048)
        public = jwt.algorithms.RSAAlgorithm.to_jwk(key.public_key(), as_dict=True)
        self.answers["/keys"]["keys"].append({**public, "kid": name, "use": "sig", "alg": "RS256"})

    def token(self, claims: dict[str, Any] | None = None, key: str = "one", algorithm: str = "RS256") -> str:
        """With `iss`, `aud`, `sub` and `exp` unless the claims have them."""
        usual = {"iss": self.url, "aud": "skiff", "exp": int(time.time()) + 3600, "sub": "jane"}
        return jwt.encode(usual | (claims or {}), self.keys[key], algorithm, {"kid": key})
