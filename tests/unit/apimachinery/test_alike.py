"""Results that are remembered by content."""

from __future__ import annotations

import tracemalloc

from apimachinery.content_cache import ContentCache, content


def test_what_is_remembered_takes_little_more_memory_than_its_text() -> None:
    known: ContentCache[bool] = ContentCache()
    tracemalloc.start()
    for number in range(100):
        known.keep(content({"number": number, "text": "x" * 600}), True)
    taken = tracemalloc.get_traced_memory()[0]
    tracemalloc.stop()
    assert known.get(content({"number": 99, "text": "x" * 600}))
    assert taken < 100 * 1000, "orjson's buffers have 8 KB each"
