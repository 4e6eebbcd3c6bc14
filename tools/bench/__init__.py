"""Benchmarks: `make bench NAME=NAME`. Timings depend on the machine, so compare results only within one run."""
