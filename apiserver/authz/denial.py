"""Builds the 403 Forbidden message of a denied request; clients match on its wording."""

from apimachinery import errors
from apimachinery.errors import StatusError
from apimachinery.fields import quote
from apiserver.interfaces import AuthorizationAttributes

_HTML = str.maketrans({"&": "&amp;", "<": "&lt;", ">": "&gt;"})


def forbidden(attributes: AuthorizationAttributes, reason: str = "") -> StatusError:
    """Returns the 403 error for a request that no authorizer allowed."""
    target = f"path {quote(attributes.path)}"
    if attributes.resource:
        resource = f"{attributes.resource}/{attributes.subresource}" if attributes.subresource else attributes.resource
        scope = f"in the namespace {quote(attributes.namespace)}" if attributes.namespace else "at the cluster scope"
        target = f"resource {quote(resource)} in API group {quote(attributes.group)} {scope}"
    text = f"User {quote(attributes.user.name)} cannot {attributes.verb} {target}".translate(_HTML)
    message = f"{text}: {reason}" if reason else text
    return errors.forbidden(attributes.resource, attributes.group, attributes.name, message)
