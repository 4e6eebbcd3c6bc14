"""Names of certificate signers and of annotations for them."""

from collections.abc import Mapping

from apimachinery import names
from apimachinery.fields import Errors, Path, invalid, quote, required, too_long
from kinds.parts.metadata import validate_annotations


def max_expiration_seconds(name: str) -> int:
    """Returns the maximum lifetime, in seconds, of a pod certificate from this signer."""
    host = name.partition("/")[0]
    return (1 if host == "kubernetes.io" or host.endswith(".kubernetes.io") else 91) * 24 * 3600


def validate_signer_name(name: str, path: Path) -> Errors:
    """Validates a signer name, `domain.example/name`. The name may have dots, to hold a namespace and an
    object name.
    """
    if not name:
        yield required(path)
        return
    domain, slash, rest = name.partition("/")
    if not slash or "/" in rest:
        yield invalid(path, name, "must be a fully qualified domain and path of the form 'example.com/signer-name'")
        return
    if len(domain) > 253:
        yield too_long(path, "", 253)
    labels = domain.split(".")
    for label in labels:
        if messages := names.dns1123_label(label):
            yield from [invalid(path, domain, f"validating label {quote(label)}: {text}") for text in messages]
            break
    if len(labels) < 2:
        yield invalid(path, domain, "should be a domain with at least two segments separated by dots")
    for label in rest.split("."):
        if messages := names.dns1123_subdomain(label):
            yield from [invalid(path, rest, f"validating label {quote(label)}: {text}") for text in messages]
            break
    if len(name) > 571:
        yield too_long(path, "", 571)


def validate_user_annotations(entries: Mapping[str, str], path: Path) -> Errors:
    yield from validate_annotations(entries, path)
    yield from [
        invalid(path, key, 'must be a domain-prefixed key (such as "acme.io/foo")') for key in entries if "/" not in key
    ]
