"""The signatures of ConfigMap kube-public/cluster-info, which whoever knows a bootstrap token can verify."""

import base64
import hashlib
import hmac
import json

CONTENT, SIGNATURE_PREFIX = "kubeconfig", "jws-kubeconfig-"


def _part(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def signature(content: str, identifier: str, secret: str) -> str:
    """Returns the detached JWS (HS256) of `content`, signed with a bootstrap token."""
    header = _part(json.dumps({"alg": "HS256", "kid": identifier}, separators=(",", ":")).encode())
    signed = f"{header}.{_part(content.encode())}".encode()
    return f"{header}..{_part(hmac.new(secret.encode(), signed, hashlib.sha256).digest())}"
