"""The signatures of ConfigMap kube-public/cluster-info, which whoever knows a bootstrap token can verify."""

import base64
import hashlib
import hmac
import json

KUBECONFIG_KEY, SIGNATURE_PREFIX = "kubeconfig", "jws-kubeconfig-"


def _base64url(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def signature(content: str, token_id: str, secret: str) -> str:
    """Returns the detached JWS (HS256) of `content`, signed with a bootstrap token."""
    header = _base64url(json.dumps({"alg": "HS256", "kid": token_id}, separators=(",", ":")).encode())
    signed = f"{header}.{_base64url(content.encode())}".encode()
    return f"{header}..{_base64url(hmac.new(secret.encode(), signed, hashlib.sha256).digest())}"
