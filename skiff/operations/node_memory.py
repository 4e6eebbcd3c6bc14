"""How much of a node's memory an operation may spend on a list of files."""

import os

#: For the entries of one scan of a pod's volumes.
MAX_MEMORY_BYTES = 1 << 30
#: On a small node, a scan gets only this share of the memory, but at least MIN_MEMORY_BYTES.
MEMORY_SHARE, MIN_MEMORY_BYTES = 0.125, 200 << 20


def memory_limit() -> int:
    """Returns the bytes that the entries of a pod's volumes may take on this node."""
    share = int(MEMORY_SHARE * os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE"))
    return min(MAX_MEMORY_BYTES, max(MIN_MEMORY_BYTES, share))
