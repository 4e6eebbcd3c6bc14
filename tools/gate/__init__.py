"""Runs the suites of tests/suites.toml, for `make test` and `make verify`.

It needs only the standard library, so that `make suites` works in a fresh clone.
"""
