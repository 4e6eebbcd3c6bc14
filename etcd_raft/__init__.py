"""A Raft-replicated key-value store that speaks etcd's v3 protocol.

`raft/` (consensus) and `store/mvcc/` (revisions, watches) are pure; `wal/`, `transport/`, `member/` and `front/` do the
input and output. Begin with `raft/__init__.py`, or follow a write: `front/server/kv.py` receives it,
`member/proposals.py` and `member/node.py` replicate it to a majority, and `member/replica.py` passes it to
`store/machine.py`, which changes the keys. More in `docs/raft.md`.
"""
