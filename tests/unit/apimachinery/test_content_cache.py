"""Results that are remembered by content."""

from __future__ import annotations

import tracemalloc

from apimachinery.content_cache import ContentCache, content_key


def test_cache_memory_is_near_text_size() -> None:
    known: ContentCache[bool] = ContentCache()
    tracemalloc.start()
    for number in range(100):
        known.put(content_key({"number": number, "text": "x" * 600}), True)
    taken = tracemalloc.get_traced_memory()[0]
    tracemalloc.stop()
    assert known.get(content_key({"number": 99, "text": "x" * 600}))
    assert taken < 100 * 1000, "orjson's buffers have 8 KB each"
