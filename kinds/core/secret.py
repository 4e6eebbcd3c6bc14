"""Secrets and ConfigMaps: defaulting, validation, warnings and table columns."""

import base64

from msgspec import Struct

from apimachinery import Obj, names
from apimachinery.fields import Errors, Path, forbidden, invalid, required, too_long
from apimachinery.kind import Kind, ValidationRules
from apimachinery.schema import json_body
from apimachinery.schema.nodes import json_type_name
from apimachinery.selectable import Metadata, SelectableFields
from kinds.parts.fields import copy_field, semantic_equal
from kinds.parts.metadata import validate_immutable
from kinds.parts.table_cells import AGE, NAME

MAX_DATA_BYTES = 1024 * 1024
REDACTED = "<secret contents redacted>"
SERVICE_ACCOUNT_ANNOTATION = "kubernetes.io/service-account.name"

IMMUTABLE_MESSAGE = "field is immutable when `immutable` is set"


def prepare_for_update(obj: Obj, old: Obj, now: str) -> None:
    merge_string_data(obj)
    if not obj.get("type"):
        copy_field(obj, old, "type")


def merge_string_data(obj: Obj) -> None:
    """Moves a Secret's `stringData` into `data`; for the same key, `stringData` counts."""
    plain = obj.pop("stringData", None)
    if plain:
        encoded = {key: base64.b64encode(text.encode()).decode() for key, text in plain.items()}
        obj["data"] = (obj.get("data") or {}) | encoded


def decoded_size(text: str) -> int:
    return len(text) * 3 // 4 - text[-2:].count("=")


def validate_immutable_data(new: Obj, old: Obj, *fields: str) -> Errors:
    if not old.get("immutable"):
        return []
    errors = [] if new.get("immutable") else [forbidden(Path("immutable"), IMMUTABLE_MESSAGE)]
    return [
        *errors,
        *[
            forbidden(Path(field), IMMUTABLE_MESSAGE)
            for field in fields
            if not semantic_equal(new.get(field), old.get(field))
        ],
    ]


def validate_secret(obj: Obj) -> Errors:
    data = obj.get("data") or {}
    data_path = Path("data")
    for key in data:
        yield from [invalid(data_path.key(key), key, message) for message in names.config_map_key(key)]
    if sum(decoded_size(text) for text in data.values()) > MAX_DATA_BYTES:
        yield too_long(data_path, "", MAX_DATA_BYTES)
    annotations = (obj.get("metadata") or {}).get("annotations") or {}
    match obj.get("type"):
        case "kubernetes.io/service-account-token":
            if not annotations.get(SERVICE_ACCOUNT_ANNOTATION):
                yield required(Path("metadata", "annotations").key(SERVICE_ACCOUNT_ANNOTATION))
        case "kubernetes.io/dockercfg":
            yield from _validate_json_object(data, ".dockercfg")
        case "kubernetes.io/dockerconfigjson":
            yield from _validate_json_object(data, ".dockerconfigjson")
        case "kubernetes.io/basic-auth":
            if "username" not in data and "password" not in data:
                yield required(data_path.key("username"))
                yield required(data_path.key("password"))
        case "kubernetes.io/ssh-auth":
            if not data.get("ssh-privatekey"):
                yield required(data_path.key("ssh-privatekey"))
        case "kubernetes.io/tls":
            yield from [required(data_path.key(key)) for key in ("tls.crt", "tls.key") if key not in data]


def _validate_json_object(data: Obj, key: str) -> Errors:
    if key not in data:
        return [required(Path("data").key(key))]
    try:
        content = json_body.parse(base64.b64decode(data[key]))
    except ValueError as error:
        return [invalid(Path("data").key(key), REDACTED, str(error))]
    if isinstance(content, dict | None):
        return []
    detail = f"json: cannot unmarshal {json_type_name(content)} into Go value of type map[string]interface {{}}"
    return [invalid(Path("data").key(key), REDACTED, detail)]


def warnings(obj: Obj, old: Obj | None) -> list[str]:
    """Warns about an unreadable or mismatched key pair in a TLS Secret. It is accepted, but pods that use it fail."""
    if obj.get("type") != "kubernetes.io/tls":
        return []
    from cryptography import x509

    from component_base.private_keys import load_key

    certificate, key = (base64.b64decode((obj.get("data") or {}).get(name) or "") for name in ("tls.crt", "tls.key"))
    for name, content in (("certificate", certificate), ("key", key)):
        if b"-----BEGIN " not in content:
            return [f"tls: failed to find any PEM data in {name} input"]
    try:
        public_key = x509.load_pem_x509_certificate(certificate).public_key()
    except (ValueError, TypeError):
        return ["x509: malformed certificate"]
    try:
        keys_match = public_key == load_key(key).public_key()
    except (ValueError, TypeError):
        return ["tls: failed to parse private key"]
    return [] if keys_match else ["tls: private key does not match public key"]


class _SecretView(Struct, gc=False):
    metadata: Metadata
    type: str | None = None


SECRET = Kind(
    "v1 secrets Secret n all",
    defaults=merge_string_data,
    has_opaque_data=True,
    rules=ValidationRules(
        create=validate_secret,
        update=lambda new, old: [
            *validate_immutable(new.get("type"), old.get("type"), Path("type")),
            *validate_immutable_data(new, old, "data"),
        ],
        meta_on_update=True,
    ),
    warnings=warnings,
    columns=(NAME, "Type|string||0|Secret.type|type", "Data|string||0|Secret.data|#data", AGE),
    prepare_for_create=lambda obj, now: merge_string_data(obj),
    prepare_for_update=prepare_for_update,
    selectable=SelectableFields(_SecretView, lambda view: {"type": view.type or ""}),
)


def validate_config_map(obj: Obj) -> Errors:
    size = 0
    binary = obj.get("binaryData") or {}
    for key, text in (obj.get("data") or {}).items():
        if messages := names.config_map_key(key):
            yield from [invalid(Path("data").key(key), key, message) for message in messages]
        if key in binary:
            yield invalid(Path("data").key(key), key, "duplicate of key present in binaryData")
        size += len(text) if text.isascii() else len(text.encode())
    for key, text in binary.items():
        yield from [invalid(Path("binaryData").key(key), key, message) for message in names.config_map_key(key)]
        size += decoded_size(text)
    if size > MAX_DATA_BYTES:
        yield too_long(Path("[]"), "", MAX_DATA_BYTES)


CONFIG_MAP = Kind(
    "v1 configmaps ConfigMap n all short=cm",
    rules=ValidationRules(
        create=validate_config_map,
        update=lambda new, old: validate_immutable_data(new, old, "data", "binaryData"),
        meta_on_update=True,
    ),
    columns=(NAME, "Data|string||0|ConfigMap.data", AGE),
    row=lambda obj, now: [len(obj.get("data") or ()) + len(obj.get("binaryData") or ())],
)
