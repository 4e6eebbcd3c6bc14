"""Names that a definition gives up become free, even if the watch event arrives before the response to the write."""

from types import SimpleNamespace
from typing import Any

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
