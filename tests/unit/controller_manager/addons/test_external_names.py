"""The background resolution of ExternalName backends."""

import asyncio
import threading
from unittest.mock import MagicMock

import pytest

from controller_manager.addons.ingress import external_names
from tests.support.waiting import until


async def test_slow_names_delay_only_their_own_namespace(monkeypatch: pytest.MonkeyPatch) -> None:
    finished = threading.Event()

    def look_up(name: str) -> tuple[str, ...]:
        if name.startswith("slow"):
            finished.wait()
        return ("192.0.2.9",)

    monkeypatch.setattr(external_names, "look_up", look_up)
    names = external_names.ExternalNames(MagicMock())
    try:
        for index in range(external_names.RESOLVER_THREADS):  # each replaces the previous name
            names.begin(0, ())
            names.addresses("a", f"slow{index}.example", 80)
            names.end()
            await asyncio.sleep(0)
        names.addresses("a", "nas.example", 80)
        await until(lambda: bool(names.addresses("b", "nas.example", 80)))
    finally:
        names.begin(0, ())
        names.end()
        finished.set()
