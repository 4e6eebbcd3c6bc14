"""The back-off between failed orders of an automatic certificate."""

import pytest

from controller_manager.addons.automatic_https.schedule import HOUR, OrderStatus, begin_attempt


@pytest.mark.parametrize(("is_renewal", "hours"), [(True, 1), (False, 12)])
def test_renewals_are_retried_more_often_than_first_orders(is_renewal: bool, hours: int) -> None:
    assert begin_attempt(OrderStatus(failures=10), "shop", 0, is_renewal).retry_at == hours * HOUR
