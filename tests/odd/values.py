"""Odd values that validation may let through: by a field's meaning where one is known, otherwise by its type."""

from __future__ import annotations

import base64
import datetime
import random
import re
from functools import cache
from pathlib import Path
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import dsa, ec, ed448, ed25519, rsa

from apimachinery.schema import ListNode, MapNode, ObjectNode, SchemaNode
from apimachinery.schema.nodes import (
    BooleanNode,
    BytesNode,
    IntegerNode,
    IntOrStringNode,
    NumberNode,
    QuantityNode,
    StringNode,
    TimeNode,
)

I32, I64 = 2**31 - 1, 2**63 - 1
TEXTS = (
    "", "x", "0", "1000", "null", "true", "1e3", "0x10", "a.b", "*", "$(A)", "$$(A)", "%2e", "..", "/", "//", "a b",
        "\n", "\t", "\x00",
    "\x1b[2J", "é", "\u202eabc", "\ufeff", "\u2028", "\U0001f600", "İ", "ß", "١", "-", "--help", "a" * 63, "a" * 253,
        "é" * 300,
    "x" * 20_000, "{{.x}}", '"', "'", "\\", "%s%n", "~", "::", "[::1]:80", "#", "a=b", "a,b", "web", "default",
        "node-1", "http",
)  # fmt: skip
NAMES = (
    "a",
    "0",
    "1e3",
    "0x1f",
    "null",
    "true",
    "a" * 63,
    "192.0.2.4",
    "a.b",
    ".".join(["a" * 62] * 4),
    "a--b",
    "xn--a",
    "kubernetes",
)
KEYS = ("a", "A", "0", "a" * 63, "example.org/a", ".".join(["a" * 62] * 4) + "/" + "a" * 63, "a_b.c-d", "app")
QUANTITIES = (
    "0", "1n", "1u", "1m", "999m", "0.5", "1e-9", "1e3", "1E", "7E", "9E", "8Ei", "7Ei", "9223372036854775807",
        "9223372036854775808",
    "1e18", "1e19", "1e30", "1e300", "999999999999999999999", "1.000000001Ki", "+1", "-0", "1Ti", ".5", "5.", 0, 1, 0.1,
)  # fmt: skip
INTEGERS = (0, 1, 2, 10, 100, 65535, 86400, I32 - 1, I32, -1, -I32 - 1, 3600, 1000)
LONG_INTEGERS = (*INTEGERS, 2**32, 2**53 + 1, 10**10, I64 // 10**9, I64 // 10**9 + 1, I64 - 1, I64, -I64 - 1)
TIMES = (
    "0001-01-01T00:00:00Z", "1969-12-31T23:59:59Z", "1970-01-01T00:00:00Z", "2026-02-28T23:59:59+14:00",
        "9999-12-31T23:59:59Z",
    "2038-01-19T03:14:08Z", "2262-04-12T00:00:00Z", "2026-12-31T00:00:00-12:00",
)  # fmt: skip
ADDRESSES = (
    "192.0.2.1", "10.96.0.1", "10.96.0.10", "10.89.77.1", "10.244.0.2", "0.0.0.1", "255.255.255.255", "2001:db8::1",
        "::ffff:192.0.2.4", "fe80::1",
    "240.0.0.1", "198.51.100.255", "example.org",
)  # fmt: skip
RANGES = (
    "0.0.0.0/0", "10.0.0.0/8", "10.96.0.0/16", "10.244.0.0/16", "10.244.0.0/24", "192.0.2.1/32", "192.0.2.7/24",
        "::/0", "2001:db8::/64",
    "10.89.77.0/24", "255.255.255.255/32", "127.0.0.0/8",
)  # fmt: skip
PATHS = (
    "/", "", "/a", "/a/", "//", "/%2e%2e/x", "/é", "/a b", "/" + "a" * 2000, "/*", "/a?b=c#d", "/\\", "/%", "/%ff",
        "a/b", ".", "a", "/..a", "/\x00",
    "/$(A)",
)  # fmt: skip
MANY_VALUES = [f"v{number}" for number in range(3000)]
SELECTORS: tuple[Any, ...] = (
    None, {}, {"matchLabels": None}, {"matchLabels": {"app": None}}, {"matchLabels": {}, "matchExpressions": []},
    {"matchExpressions": [{"key": "app", "operator": "In", "values": MANY_VALUES}]},
    {"matchExpressions": [{"key": "app", "operator": "DoesNotExist", "values": []}]},
    {"matchExpressions": [{"key": "app", "operator": "Exists", "values": None}]},
    {"matchExpressions": [{"key": key, "operator": "NotIn", "values": [""]} for key in KEYS]},
    {"matchExpressions": [{"key": "app", "operator": "Exists"}, {"key": "app", "operator": "DoesNotExist"}]},
)  # fmt: skip
REFERENCES: tuple[Any, ...] = (
    None, {}, {"kind": "Pod", "name": "nobody"}, {"kind": "Nothing", "name": "", "apiVersion": "a/b/c"},
    {"kind": "Deployment", "name": "web", "apiVersion": "apps/v1beta1"}, {"kind": "pods", "name": "\u202e",
        "apiVersion": "/v1"},
)  # fmt: skip

#: Field -> values with a meaning that some service acts on.
FIELDS: dict[str, tuple[Any, ...]] = {
    "podCIDR": RANGES,
    "podCIDRs": (*([cidr] for cidr in RANGES), ["10.244.9.0/24", "2001:db8:9::/64"]),
    "cidr": RANGES,
    "cidrs": tuple([cidr] for cidr in RANGES),
    "except": ([], ["10.96.0.0/16"], ["192.0.2.0/25", "192.0.2.0/26"], ["10.0.0.0/9"] * 3),
    "loadBalancerSourceRanges": (*([cidr] for cidr in RANGES), [], [" 10.0.0.0/8 "],
        [f"10.{n}.0.0/16" for n in range(250)] * 4),
    "externalIPs": (*([address] for address in ADDRESSES), [f"198.51.{n // 250}.{n % 250 + 1}" for n in range(1000)]),
    "loadBalancerIP": ADDRESSES,
    "clusterIP": ("None", "", "10.96.0.77", "10.96.255.254"),
    "addresses": ([], *([address] for address in ADDRESSES), [f"203.0.113.{n}" for n in range(1, 100)]),
    "ip": ADDRESSES,
    "podIP": ADDRESSES,
    "hostIP": ("0.0.0.0", "127.0.0.1", "::", *ADDRESSES),
    "externalName": ("example.org", "localhost", "192.0.2.4", "self.odd.svc.cluster.local", ".".join(["a" * 62] * 4),
        "a.", "*.a", "web", "_a.b"),
    "ipFamilies": (["IPv6"], ["IPv4", "IPv6"], ["IPv6", "IPv4"], []),
    "ipFamilyPolicy": ("PreferDualStack", "RequireDualStack", "SingleStack"),
    "addressType": ("IPv4", "IPv6", "FQDN"),
    "path": PATHS,
    "subPath": ("", "a", "a/b", "a\x00b", "é", "a" * 300, "./a", "a//b", "$(A)", "-"),
    "subPathExpr": ("$(POD_IP)", "$(NONE)", "$$(A)", "a$(", "$(PORT)/x"),
    "mountPath": PATHS,
    "host": ("", "*.example.org", "a" * 63 + ".example", "xn--bcher-kva.example", "localhost", "0", "a.b.c.d.e.f.g.h",
        "192.0.2.1"),
    "hosts": ([], [""], ["*.example.org"], [f"h{n}.example" for n in range(500)], ["a.example", "a.example"], ["*"]),
    "schedule": ("0 0 31 2 *", "@every 9s", "@yearly", "* * * * *", "59 23 29 2 *", "*/59 */23 * * *", "0 0 * * 7",
        "0 0 1-31 1-12 0-6", "@hourly"),
    "timeZone": ("Pacific/Apia", "Etc/GMT+12", "UTC", "Africa/Casablanca", "Europe/Berlin", "America/St_Johns",
        "Asia/Kathmandu"),
    "image": ("i", "a/b:" + "c" * 128, "localhost:1/x", "UPPER/case", "x" * 5000,
        "registry.example/x@sha256:" + "0" * 64, "é", "a b", "\x00", "--", ":"),
    "replicas": (0, 1, 3, I32, None),
    "completions": (0, 1, I32, None, 100_000),
    "parallelism": (0, 1, I32, None),
    "maxSkew": (1, I32),
    "weight": (1, 50, 100),
    "nodeName": ("node-1", "nowhere", "e2e", ".".join(["a" * 62] * 4)),
    "schedulerName": ("default-scheduler", "nobody", ""),
    "schedulingGates": (None, []),
    "terminationGracePeriodSeconds": (0, 1, I32, I64, I64 // 10**9 + 1, -1, None),
    "gracePeriodSeconds": (0, 1, I64),
    "activeDeadlineSeconds": (1, I32, 2**32, I64),
    "tolerationSeconds": (0, -1, I64, -I64, None),
    "runAsUser": (0, 1000, I32),
    "labels": ({}, None, {key: "" for key in KEYS}, {f"k{n}": "v" for n in range(2000)}, {"app": "canary"},
        {"app": "web"}),
    "matchLabels": ({}, None, {"app": None}, {"app": "web"}, {"app": "canary"}, {f"k{n}": "v" for n in range(2000)}),
    "nodeSelector": ({}, None, {"a": ""}, {"kubernetes.io/hostname": "node-1"}),
    "podSelector": SELECTORS,
    "namespaceSelector": SELECTORS,
    "labelSelector": SELECTORS,
    "objectSelector": SELECTORS,
    "targetRef": REFERENCES,
    "scaleTargetRef": REFERENCES,
    "involvedObject": REFERENCES,
    "maxUnavailable": (0, 1, "0%", "100%", "1%", I32, "200%"),
    "maxSurge": (0, 1, "0%", "100%", "1000000%", I32),
    "minAvailable": (0, 1, "0%", "100%", "1%", I32),
    "resourceVersion": ("", "0"),
    "sizeLimit": QUANTITIES,
    "message": (*TEXTS, "x" * 1024),
    "hostname": NAMES,
    "subdomain": NAMES,
    "targetPort": (1, 65535, "http", "a", "a" * 15, 0, "x-y"),
    "endPort": (1, 65535, 9000),
    "port": (1, 80, 443, 6443, 10250, 65535, "http"),
    "nodePort": (0, 30000, 32767),
    "protocol": ("TCP", "UDP", "SCTP"),
    "appProtocol": ("http", "", "kubernetes.io/h2c", "kubernetes.io/ws", "HTTPS", "example.org/x", "grpc"),
    "conditions": ([], None, [{"type": "Ready", "status": "Unknown", "lastTransitionTime": None, "reason": "a",
        "message": ""}]),
    "finalizers": (["example.org/" + "a" * 60], ["foregroundDeletion"], ["orphan"], ["example.org/a", "example.org/a"],
        []),
    "ownerReferences": (
        [],
        [{"apiVersion": "v1", "kind": "Nothing", "name": "x", "uid": "x"}],
        [{"apiVersion": "v1", "kind": "Pod", "name": "x", "uid": "x", "controller": True, "blockOwnerDeletion": True}],
        [{"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "é\x00/..", "uid": "\x00", "controller": True}],
        [{"apiVersion": "a.b/v1", "kind": "C", "name": "x", "uid": str(n)} for n in range(300)],
    ),
}  # fmt: skip
#: What an annotation may hold that a service reads.
NOTES = (
    "", "0", "-1", "1e9", "nan", "inf", "9" * 400, "true", "True", "{}", "[]", "null", '{"a":', "é", "\x00",
        "x" * 5000, "2026-01-01", "1,2", "1-",
    "١", "1_000", " 1 ", "0001-01-01T00:00:00Z", "[" * 2000, '{"kind":"Pod","apiVersion":"v1"}', "10.0.0.0/8", "::",
        "a/b/c", "node-1", "9" * 5000, "\N{SUPERSCRIPT TWO}",
)  # fmt: skip


@cache
def note_keys() -> tuple[str, ...]:
    """Whatever looks like the key of an annotation or label in the services' sources."""
    root = Path(__file__).resolve().parents[2]
    directories = (
        "apiserver",
        "controller_manager",
        "kubelet",
        "kube_proxy",
        "cluster_dns",
        "kubeclient",
        "contracts",
        "diagnostics",
        "kinds",
        "scheduler",
        "simcluster",
    )
    generated = {
        key
        for directory in directories
        for file in (root / directory).rglob("*.py")
        for key in re.findall(r'"([a-z0-9.-]+\.(?:io|dev)/[A-Za-z0-9._-]+)"', file.read_text())
    }
    return tuple(sorted(key for key in generated if not re.search(r"/v\d\w*$", key)))


def notes(rng: random.Random) -> dict[str, str | None]:
    keys = rng.sample(note_keys(), rng.choice((1, 3, 20)))
    return {key: rng.choice(NOTES) for key in keys}


def odd(rng: random.Random, node: SchemaNode, name: str = "", depth: int = 0) -> Any:
    """A value for the field `name` of this type."""
    if rng.random() < 0.04:
        return None
    known = FIELDS.get(name)
    if known and rng.random() < 0.8:
        return rng.choice(known)
    if name == "annotations":
        return notes(rng)
    if isinstance(node, ObjectNode):
        share = 0.5 if depth == 0 else 0.25
        fields = [field for field in node.fields.values() if field.required or rng.random() < share / (depth + 1)]
        return {field.name: odd(rng, field.node, field.name, depth + 1) for field in fields} if depth < 6 else {}
    if isinstance(node, ListNode):
        return [odd(rng, node.element, "", depth + 1) for _ in range(rng.choice((0, 1, 1, 2, 5)))] if depth < 6 else []
    if isinstance(node, MapNode):
        return {rng.choice(KEYS): odd(rng, node.element, "", depth + 1) for _ in range(rng.choice((0, 1, 3)))}
    return _leaf(rng, node, name)


def _leaf(rng: random.Random, node: SchemaNode, name: str) -> Any:
    if isinstance(node, BooleanNode):
        return rng.random() < 0.5
    if isinstance(node, IntegerNode):
        return rng.choice(LONG_INTEGERS if node.go_type == "int64" else INTEGERS)
    if isinstance(node, NumberNode):
        return rng.choice((0, -0.0, 1e300, 0.1))
    if isinstance(node, QuantityNode):
        return rng.choice(QUANTITIES)
    if isinstance(node, IntOrStringNode):
        return rng.choice((0, 1, I32, "0%", "100%", "http", "a"))
    if isinstance(node, TimeNode):
        return rng.choice(TIMES)
    if isinstance(node, BytesNode):
        return rng.choice(
            ("", "AA==", base64.b64encode(b"\xff" * 50_000).decode(), base64.b64encode("é".encode()).decode())
        )
    if isinstance(node, StringNode):
        return rng.choice(NAMES if name.lower().endswith("name") and rng.random() < 0.7 else TEXTS)
    return rng.choice(({}, {"a": None}, {"a": [1]}))


# Certificates


@cache
def pairs() -> tuple[tuple[bytes, bytes], ...]:
    """(certificate, key) as a Secret of type kubernetes.io/tls may have them: all are accepted, few can be served."""
    keys: list[Any] = [
        ec.generate_private_key(ec.SECP256R1()), ec.generate_private_key(ec.SECP521R1()),
            ec.generate_private_key(ec.SECP256K1()),
        ed25519.Ed25519PrivateKey.generate(), ed448.Ed448PrivateKey.generate(), rsa.generate_private_key(65537, 1024),
        rsa.generate_private_key(65537, 2048), dsa.generate_private_key(1024),
    ]  # fmt: skip
    now = _year(2026)
    collected = []
    for number, key in enumerate(keys):
        names: list[x509.GeneralName] = [
            x509.DNSName(f"k{number}.example"),
            x509.DNSName("*.example"),
            x509.RFC822Name("a@b"),
        ]
        start, end = (_year(1951), _year(2099)) if number % 2 else (now, now)
        collected.append(
            (_certificate(key, "é" * 20 if number % 3 else "", names if number else [], start, end), _key(key))
        )
    good, key = collected[0][0], collected[0][1]
    many: list[x509.GeneralName] = [x509.DNSName(f"h{n}.example") for n in range(3000)]
    collected += [
        (_certificate(keys[0], "a", many, now, _year(2099)), key),
        (good, collected[1][1]),
        (good * 50, key),
        (key, good),
        (good + key, key + good),
        (b"\xef\xbb\xbf" + good.replace(b"\n", b"\r\n"), key.replace(b"\n", b"\r\n")),
        (b"", b""),
        (b"\x00\xff", b"-----BEGIN PRIVATE KEY-----\n-----END PRIVATE KEY-----\n"),
        (good[:100], key[:60]),
        (good, keys[0].private_bytes(*_PEM, serialization.BestAvailableEncryption(b"x"))),
        (good, keys[0].private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.TraditionalOpenSSL,
            serialization.NoEncryption())),
        (x509.load_pem_x509_certificate(good).public_bytes(serialization.Encoding.DER), key),
    ]  # fmt: skip
    return tuple(collected)


_PEM = serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8


def _year(year: int) -> datetime.datetime:
    return datetime.datetime(year, 1, 1, tzinfo=datetime.UTC)


def _key(key: Any) -> bytes:
    text: bytes = key.private_bytes(*_PEM, serialization.NoEncryption())
    return text


def _certificate(
    key: Any, name: str, names: list[x509.GeneralName], start: datetime.datetime, end: datetime.datetime
) -> bytes:
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)] if name else [])
    created = x509.CertificateBuilder().subject_name(subject).issuer_name(subject).public_key(key.public_key())
    created = created.serial_number(x509.random_serial_number()).not_valid_before(start).not_valid_after(end)
    if names:
        created = created.add_extension(x509.SubjectAlternativeName(names), critical=False)
    without = isinstance(key, ed25519.Ed25519PrivateKey | ed448.Ed448PrivateKey)
    return created.sign(key, None if without else hashes.SHA256()).public_bytes(serialization.Encoding.PEM)
