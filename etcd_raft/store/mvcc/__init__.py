"""The replicated key space: revisions, transactions, history and the watches on it. Pure: no clock, no loop, no disk.

`keyspace` holds the keys and their history, `reading` serves ranges, `transaction` executes writes, `watching`
distributes changes to watchers, `dump` converts the state to chunks and back. Everything in here is deterministic:
every member applies the same entries and must get the same bytes.
"""
