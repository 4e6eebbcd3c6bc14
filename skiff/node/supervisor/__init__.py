"""The process that keeps a node's components running, and how commands start, query and stop it."""
