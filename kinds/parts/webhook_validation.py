"""Validates a webhook's clientConfig (URL or Service) and review versions."""

from urllib.parse import urlsplit

from apimachinery import Obj, names, urls
from apimachinery.fields import Errors, Path, invalid, required
from kinds.parts.fields import duplicate_indexes

_FORMAT_HINT = "; desired format: https://host[/path]"


def validate_client_config(config: Obj, path: Path) -> Errors:
    url = config.get("url")
    service = config.get("service")
    if (url is None) == (service is None):
        return [required(path, "exactly one of url or service is required")]
    if service is None:
        return validate_webhook_url(url or "", path.child("url"))
    # Upstream confuses these two names: it checks the namespace first and reports it as the other field.
    swapped = {**service, "name": service.get("namespace"), "namespace": service.get("name")}
    return validate_webhook_service(swapped, path.child("service"))


def validate_review_versions(versions: list[str], path: Path) -> Errors:
    duplicates = duplicate_indexes(versions)
    for index, version in enumerate(versions):
        messages = ["duplicate version"] if index in duplicates else names.dns1035_label(version)
        yield from [invalid(path.index(index), version, text) for text in messages]
    if versions and not {"v1", "v1beta1"} & set(versions):
        yield invalid(path, versions, "must include at least one of v1, v1beta1")


def validate_webhook_url(url: str, path: Path) -> Errors:
    try:
        if message := urls.parse_error(url):  # a missing scheme is reported below
            raise ValueError(message)
        parts = urlsplit(url)
    except ValueError as error:
        yield required(path, f"url must be a valid URL: {error}{_FORMAT_HINT}")
        return
    if parts.scheme != "https":
        yield invalid(path, parts.scheme, f"'https' is the only allowed URL scheme{_FORMAT_HINT}")
    user, at, host = parts.netloc.rpartition("@")
    if not host:
        yield invalid(path, host, f"host must be specified{_FORMAT_HINT}")
    if at:
        yield invalid(path, user, "user information is not permitted in the URL")
    if parts.fragment:
        yield invalid(path, parts.fragment, "fragments are not permitted in the URL")
    if parts.query:
        yield invalid(path, parts.query, "query parameters are not permitted in the URL")


def validate_webhook_service(service: Obj, path: Path) -> Errors:
    yield from [required(path.child(field)) for field in ("name", "namespace") if not service.get(field)]
    port = service.get("port") or 0
    if messages := names.port_number(port):
        yield invalid(path.child("port"), port, f"port is not valid: {', '.join(messages)}")
    url = service.get("path") or "/"
    field_path = path.child("path")
    if not url.startswith("/"):
        yield invalid(field_path, url, "must start with a '/'")
    steps = url.encode()[1:].decode(errors="replace").removesuffix("/")  # the first byte, even if it is no slash
    for index, step in enumerate(steps.split("/") if url != "/" else ()):
        messages = [f": {text}" for text in names.dns1123_subdomain(step)] if step else [" may not be empty"]
        yield from [invalid(field_path, url, f"segment[{index}]{text}") for text in messages]
