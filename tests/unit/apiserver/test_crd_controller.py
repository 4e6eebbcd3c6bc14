"""Names that a definition gives up become free, even if the watch event arrives before the response to the write."""

from types import SimpleNamespace
from typing import Any

import pytest

from apiserver.extensions.crd_controller import CRDController
from apiserver.storage.watch_cache import DELETED
from tests.support.manual_clock import ManualClock

NAME = "crontabs.example.com"
OBJECT: dict[str, Any] = {
    "metadata": {"name": NAME},
    "spec": {"group": "example.com"},
    "status": {"acceptedNames": {"plural": "crontabs", "shortNames": ["ct"]}},
}


async def test_early_delete_event_frees_names() -> None:
    entries: dict[str, Any] = {NAME: SimpleNamespace(peek=lambda: OBJECT)}
    cache = SimpleNamespace(listen=lambda hear: None, get=lambda namespace, name: entries.get(name))
    keeper: CRDController

    async def update_raw(*_: Any) -> dict[str, Any]:
        gone = entries.pop(NAME)
        change: Any = SimpleNamespace(type=DELETED, entry=gone)
        keeper._on_crd_change(change)
        return OBJECT

    feed: Any = SimpleNamespace(cache=lambda info: cache)
    objects: Any = SimpleNamespace(update_raw=update_raw)
    unused: Any = None
    keeper = CRDController(feed, objects, unused, unused, ManualClock())
    keeper._accepted_names["example.com"] = {NAME: OBJECT["status"]["acceptedNames"]}
    await keeper._write(NAME, lambda current: current)
    assert keeper._accepted_names["example.com"] == {}


@pytest.mark.parametrize("changed", [{}, {"generation": 2}, {"uid": "recreated"}])
async def test_status_is_written_only_for_the_schema_that_was_checked(changed: dict[str, Any]) -> None:
    checked = OBJECT | {"spec": {"group": "example.com", "names": {"plural": "crontabs"}}}
    entry = SimpleNamespace(peek=lambda: checked, payload=b"")
    cache = SimpleNamespace(listen=lambda listener: None, get=lambda namespace, name: entry)
    results = []

    async def update_raw(info: Any, namespace: str, name: str, change: Any) -> dict[str, Any]:
        results.append(change(checked | {"metadata": {"name": NAME, **changed}, "status": {}}))
        return checked

    reflector: Any = SimpleNamespace(cache=lambda info: cache)
    objects: Any = SimpleNamespace(update_raw=update_raw)
    unused: Any = None
    await CRDController(reflector, objects, unused, unused, ManualClock())._sync(NAME)
    assert [result is None for result in results] == [bool(changed)]
