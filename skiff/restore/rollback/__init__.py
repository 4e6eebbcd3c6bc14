"""`skiff rollback`: takes a namespace's objects and data back together. See docs/decisions/0062-rollback.md."""
