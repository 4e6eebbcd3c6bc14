"""The audit log format of `--audit-log-format=legacy`. Upstream: k8s.io/apiserver/pkg/audit/format.go."""

import orjson

from apimachinery import Obj


def format_legacy(event: Obj) -> bytes:
    """Formats an audit event as one line of `name="value"` pairs, without a newline."""
    user = event["user"]
    impersonated = event.get("impersonatedUser")
    status = event.get("responseStatus")
    fields = {
        "id": event["auditID"],
        "stage": event["stage"],
        "ip": (event.get("sourceIPs") or ["<unknown>"])[0],
        "method": event["verb"],
        "user": user.get("username") or "<none>",
        "groups": _quote_all(user.get("groups")) or "<none>",
        "as": "<self>" if impersonated is None else impersonated["username"],
        "asgroups": "<lookup>" if impersonated is None else _quote_all(impersonated.get("groups")) or "<lookup>",
        "user-agent": event.get("userAgent") or "",
        "namespace": (event.get("objectRef") or {}).get("namespace") or "<none>",
        "uri": event["requestURI"],
        "response": "<deferred>" if status is None else str(status.get("code", 0)),
    }
    pairs = " ".join(f"{name}={_quote(value)}" for name, value in fields.items())
    return f"{event['requestReceivedTimestamp']} AUDIT: {pairs}".encode()


def _quote_all(texts: list[str] | None) -> str:
    return ",".join(map(_quote, texts or ()))


def _quote(text: str) -> str:
    return orjson.dumps(text).decode()
