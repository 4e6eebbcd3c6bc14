"""Provides httpx as a lazy import, since loading it takes 3 MB."""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import httpx as httpx
else:
    from component_base.lazy import lazy_import

    httpx = lazy_import("httpx")
