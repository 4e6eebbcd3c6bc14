"""Masks nondeterministic values in responses: UIDs, timestamps, revisions, generated names, allocated addresses.

Whether such a value is there at all, and its form, is still compared.
"""

import json
import re
from datetime import UTC, datetime, timedelta
from itertools import groupby
from typing import Any

from tools.compare.exchange import ComparedRequest, ComparedResponse

HEADERS = ("content-type", "warning", "retry-after", "www-authenticate", "location", "allow")
GENERATED = r"[bcdfghjklmnpqrstvwxz2456789]{5}"
_HUGE = "<beyond 64 bits>"
_TOKEN_VOLUME = re.compile(rf"kube-api-access-{GENERATED}")
_MASKS = (
    (re.compile(r"[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}"), "<uid>"),
    (re.compile(r"10\.96\.\d+\.\d+"), "<service address>"),
    (re.compile(r"127\.0\.0\.1:\d+"), "<server>"),
    (_TOKEN_VOLUME, "kube-api-access-<generated>"),
    (re.compile(r"^(?:ZXlK|eyJ)[\w=.-]{100,}$"), "<token>"),
    (re.compile(r"(odePort\W{1,5})3[0-2]\d{3}"), r"\1<port>"),
    (re.compile(r":3[0-2]\d{3}/"), ":<port>/"),
    (re.compile(r"^(Duplicate value: )3[0-2]\d{3}$"), r"\1<port>"),
    # Go writes invisible characters in two ways.
    (re.compile(r"\\x([0-9a-f]{2})"), r"\\u00\1"),
    # If several bindings grant access, the order in a cache decides which one is named, also in upstream.
    (re.compile(r"^RBAC: allowed by .*"), "RBAC: allowed"),
    (re.compile(r"\b0?xc[0-9a-f]{9}\b"), "<pointer>"),
    # Data of any form may have numbers beyond 64 bits, which are as exact as each decoder makes them.
    (re.compile(r"\b\d{19,}\b"), _HUGE),
    # Upstream's errors name the Go type of the field; ours have no such name.
    (
        re.compile(r"(Go struct field \S+ of type )(?:\[\])?(?:map\[[\w.]+\])?(?:string|\w+\.\w+|interface \{\})$"),
        r"\1<type>",
    ),
    (re.compile(r"(cannot convert int64 to )(?:string|\w+\.\w+)$"), r"\1<type>"),
    (
        re.compile(r"(resource ?version\W{1,9}|in record \(|in object meta: |current: )\d+", re.IGNORECASE),
        r"\1<revision>",
    ),
)
_INVISIBLE = re.compile("[\u0080-\u009f\u00ad\u200b-\u200f\u2028-\u202f\u2060-\u206f\ufeff]")
_TIME = re.compile(r"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(\.\d+)?Z")
_LONGEST_PREFIX = 58
_GENERATE_NAME = re.compile(r'"generateName":"((?:[^"\\]|\\.)*)"')
#: The ports on which a server may listen. The Service `kubernetes` has this port.
_SERVER_PORTS = range(15_000, 61_000)
_PORT_FIELDS = {"nodePort", "healthCheckNodePort"}
#: In dry runs, upstream gives ports behind the end of the range.
_AFTER_NODE_PORTS = 33000
_AGE = re.compile(r"(?:\d+[ydhms])+")
_NOW_TOLERANCE = timedelta(days=1)
#: The managers of fields that the server itself writes. Upstream uses several names, and each server writes at its own
#: time.
_SERVER_MANAGERS = {
    "kube-apiserver",
    "api-priority-and-fairness-config-consumer-v1",
    "api-priority-and-fairness-config-producer-v1",
    "kubernetes-service-cidr-controller",
}
#: A ConfigMap of each namespace, and a source of the account's volume in every pod, that one vendor's build adds.
VENDOR_CONFIG_MAP = "openshift-service-ca.crt"
#: Names of objects that only this build has begin with one of these.
_VENDOR_PREFIXES = ("openshift-", "system:openshift:")
#: Events about the address that a rejected Service has held for a moment, if upstream's controller saw it then.
_TRANSIENT_EVENT_NAME = re.compile(r"10\.96\.\d+\.\d+\.[0-9a-f]{16}")
_VENDORS_RULE = {"verbs": ["get"], "nonResourceURLs": ["/.well-known", "/.well-known/*"]}
#: Lists of permissions, whose order depends on a cache.
_RULES = {"resourceRules", "nonResourceRules"}
#: A reason that only this build gives in access reviews.
_VENDORS_REASON = "proxy subresource changed to unsafeproxy"
_VENDOR_VOLUME_SOURCE = {"name": VENDOR_CONFIG_MAP, "items": [{"key": "service-ca.crt", "path": "service-ca.crt"}]}


def _normalize_list(items: list[Any], name: str) -> list[Any]:
    """Removes from a list what only some builds of upstream add, and entries about the servers' own writes."""
    if name == "managedFields":
        entries = [item for item in items if not (isinstance(item, dict) and item.get("manager") in _SERVER_MANAGERS)]
        # They are in the order of their times, which are whole seconds.
        return sorted(entries, key=_manager_sort_key)
    if name in _RULES:
        return sorted((item for item in items if item != _VENDORS_RULE), key=json.dumps)
    common = (
        item
        for item in items
        if item != {"configMap": _VENDOR_VOLUME_SOURCE} and not _name(item).startswith(_VENDOR_PREFIXES)
    )
    return [item for item in common if not _TRANSIENT_EVENT_NAME.fullmatch(_name(item))]


def _manager_sort_key(entry: Any) -> list[str]:
    """The sort key of an entry of managedFields: first the fields that identify it, then the whole entry."""
    fields = entry if isinstance(entry, dict) else {}
    identity = [str(fields.get(name)) for name in ("manager", "operation", "subresource", "apiVersion")]
    return [*identity, json.dumps({**fields, "time": ""}, sort_keys=True)]


def _name(item: Any) -> str:
    """The name of an object, or of the object that a table's row shows."""
    obj = item.get("object", item) if isinstance(item, dict) else {}
    return str((obj.get("metadata") or {}).get("name") or "") if isinstance(obj, dict) else ""


def _escape_invisible(text: str) -> str:
    """The text, with invisible characters replaced by their codes."""
    return _INVISIBLE.sub(lambda match: f"\\u{ord(match[0]):04x}", text)


def _without_columns(event: Any) -> Any:
    """Only the first event with a table describes the columns."""
    obj = event.get("object") if isinstance(event, dict) else None
    return {**event, "object": {**obj, "columnDefinitions": None}} if isinstance(obj, dict) else event


def _normalize_key(key: str) -> str:
    """A key of managedFields. Items of lists are named by their own keys, which may contain generated names."""
    return _TOKEN_VOLUME.sub("kube-api-access-<generated>", key) if key.startswith("k:") else key


class Normalizer:
    """Normalizes the responses to one request. Timestamps close to `now` are masked."""

    def __init__(self, request: ComparedRequest, now: datetime) -> None:
        self._now = now
        self._stepwise = request.stepwise
        quoted = _GENERATE_NAME.findall(request.text())
        prefixes = {json.loads(f'"{prefix}"')[:_LONGEST_PREFIX] for prefix in quoted if prefix}
        # Messages quote the prefix.
        forms = {
            form
            for prefix in prefixes
            for form in (_escape_invisible(prefix), json.dumps(prefix, ensure_ascii=False)[1:-1])
        }
        self._names = [re.compile(f"({re.escape(form)}){GENERATED}") for form in sorted(forms)]

    def normalize_response(self, response: ComparedResponse) -> dict[str, Any]:
        body = response.body
        if not self._stepwise and isinstance(body, list):
            # The last event of each object. Columns are described in the first of all.
            last_events = {}
            for event in body:
                obj = event.get("object") or {}
                if obj.get("kind") == "Table":
                    event = _without_columns(event)
                    obj = obj["rows"][0]["object"] if obj.get("rows") else {}
                last_events[_name(obj)] = event
            body = [last_events[name] for name in sorted(last_events)]
        headers = {name: response.headers[name] for name in HEADERS if name in response.headers}
        body = self.normalize_value(body)
        if isinstance(body, list):
            # A patch that names another version changes nothing but its manager's time, if a second has passed since.
            body = [next(events) for _, events in groupby(body, _without_columns)]
        return {"status": response.status, "headers": self.normalize_value(headers), "body": body}

    def normalize_value(self, value: Any, name: str = "") -> Any:
        if isinstance(value, dict):
            return {
                _normalize_key(key): self.normalize_value(item, key)
                for key, item in value.items()
                if item != _VENDORS_REASON
            }
        if isinstance(value, list):
            return [self.normalize_value(item, name) for item in _normalize_list(value, name)]
        if name in _PORT_FIELDS and isinstance(value, int) and 30000 <= value < _AFTER_NODE_PORTS:
            return "<port>"
        if name == "targetPort" and isinstance(value, int) and value in _SERVER_PORTS:
            return "<port>"
        if isinstance(value, int | float) and abs(value) >= 1 << 63:
            return _HUGE
        if not isinstance(value, str):
            return value
        if name == "resourceVersion" and value.isdigit() and value != "0":
            return "<revision>"
        if name == "cells" and _AGE.fullmatch(value):
            return "<age>"
        if name == "continue" and value:
            return "<continue>"
        return self._normalize_text(value)

    def _normalize_text(self, text: str) -> str:
        text = _escape_invisible(text)
        for pattern, placeholder in _MASKS:
            text = pattern.sub(placeholder, text)
        for pattern in self._names:
            text = pattern.sub(r"\1<generated>", text)
        return _TIME.sub(self._mask_timestamp, text)

    def _mask_timestamp(self, match: re.Match[str]) -> str:
        try:
            moment = datetime.fromisoformat(match[1]).replace(tzinfo=UTC)
        except ValueError:
            return match[0]
        if abs(moment - self._now) > _NOW_TOLERANCE:
            return match[0]
        return "<now with microseconds>" if match[2] else "<now>"
