"""A name from a reference or a log line cannot change which resource a request addresses."""

import pytest

from apimachinery.errors import StatusError
from diagnostics.client import Reader
from kubeclient.discovery import Resource
from kubeclient.views import Meta
from skiff.ctl.targets import ObjectTarget
from tests.unit.diagnostics.why.test_collector import Api

ROLES = Resource("g", "v1", "roles", "Role", True, ())
IMPOSSIBLE = ["web/status", "web%2Fstatus", ".."]


@pytest.mark.parametrize("text", IMPOSSIBLE)
def test_an_impossible_name_has_no_path(text: str) -> None:
    for namespace, name in (("shop", text), (text, "web")):
        with pytest.raises(StatusError, match="invalid resource name"):
            ROLES.path(namespace, name)


def test_a_question_mark_stays_in_the_name() -> None:
    assert ROLES.path("shop", "a:b?c") == "/apis/g/v1/namespaces/shop/roles/a:b%3Fc"
    assert Meta(name="a:b?c", namespace="shop").path(ROLES.collection) == ROLES.path("shop", "a:b?c")


@pytest.mark.parametrize("text", IMPOSSIBLE)
async def test_diagnostics_send_no_request_for_an_impossible_name(text: str) -> None:
    reader = Reader(Api(), timeout=0)  # any request would raise
    assert await reader.get("Service", "shop", text) is None
    assert await reader.get("Service", text, "web") is None
    assert await reader.list("Service", text) == []


def test_skiffctl_can_address_a_subresource() -> None:
    assert ObjectTarget(ROLES, "shop", "a").with_subresource("status").path.endswith("/roles/a/status")
