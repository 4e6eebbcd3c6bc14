#!/usr/bin/env bash
# PyJWT 2.15.1 refuses tokens signed with PS256 or RS512 if the issuer's published key names no algorithm.
#
# `alg` is optional in a JSON Web Key (RFC 7517, 4.4), and many issuers leave it out. `PyJWK`, and so `PyJWKClient`, then
# assumes RS256 for every RSA key. The caller's own list of algorithms does not help, and the
# message speaks of "the key's algorithm", which the key does not have. Pass `algorithm=` to `PyJWK`, or the bare `.key`.
#
# Seen: the same token and key, decoded with PyJWK and with its `.key`. Needs Python.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q pyjwt==2.15.1 cryptography==46.0.3 2>/dev/null
cat > issuer.py <<'PY'
import jwt
from cryptography.hazmat.primitives.asymmetric import rsa

private = rsa.generate_private_key(65537, 2048)
published = jwt.algorithms.RSAAlgorithm.to_jwk(private.public_key(), as_dict=True) | {"kid": "one", "use": "sig"}
for algorithm in ("RS256", "PS256"):
    token = jwt.encode({"sub": "jane"}, private, algorithm, {"kid": "one"})
    key = jwt.PyJWK(published)
    for given in (key, key.key):
        try:
            print(algorithm, jwt.decode(token, given, algorithms=["RS256", "PS256"]))
        except jwt.InvalidTokenError as error:
            print(algorithm, error)
PY
seen=$(venv/bin/python issuer.py)
echo "$seen"
[[ $seen == "RS256 {'sub': 'jane'}
RS256 {'sub': 'jane'}
PS256 Token algorithm 'PS256' does not match the key's algorithm 'RS256'
PS256 {'sub': 'jane'}" ]]
