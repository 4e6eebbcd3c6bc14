"""What a component sends in a SubjectAccessReview, and for whom and how long it keeps the result."""

from dataclasses import replace
from unittest.mock import AsyncMock, Mock

import pytest

from apimachinery import Obj
from apimachinery.user import User
from serving.delegated_auth import ALLOWED_SECONDS, DENIED_SECONDS, DelegatedAuth, ResourceAttributes
from tests.support.manual_clock import ManualClock

JANE = User("jane", ("dev",))
STATS = ResourceAttributes("get", "nodes", "stats", "n1")


def apiserver(*statuses: Obj) -> Mock:
    return Mock(create=AsyncMock(side_effect=[{"status": status} for status in statuses]))


async def test_the_review_has_the_whole_request_and_a_denial_wins() -> None:
    client = apiserver({"allowed": True, "denied": True})
    assert await DelegatedAuth(client, ManualClock()).authorize(JANE, STATS) == (False, "")
    attributes = {"verb": "get", "version": "v1", "resource": "nodes", "subresource": "stats", "name": "n1"}
    assert client.create.call_args.args[1]["spec"] == {
        "user": "jane",
        "groups": ["dev"],
        "resourceAttributes": attributes,
    }


@pytest.mark.parametrize(("allowed", "lifetime"), [(True, ALLOWED_SECONDS), (False, DENIED_SECONDS)])
async def test_a_decision_expires(allowed: bool, lifetime: float) -> None:
    clock = ManualClock()
    auth = DelegatedAuth(apiserver({"allowed": allowed}, {"allowed": not allowed}), clock)
    for seconds, expected in ((0, allowed), (lifetime - 1, allowed), (1, not allowed)):
        clock.advance(seconds)
        assert await auth.authorize(JANE, STATS) == (expected, "")


@pytest.mark.parametrize(
    ("user", "attributes"),
    [(User("jane"), STATS), (User("joe", JANE.groups), STATS), (JANE, replace(STATS, subresource="proxy"))],
)
async def test_a_decision_is_not_reused_for_a_similar_request(user: User, attributes: ResourceAttributes) -> None:
    auth = DelegatedAuth(apiserver({"allowed": True}, {}), ManualClock())
    assert await auth.authorize(JANE, STATS) == (True, "")
    assert await auth.authorize(user, attributes) == (False, "")
