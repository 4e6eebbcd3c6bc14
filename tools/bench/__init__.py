"""Benchmarks: `make bench-NAME`. Timings depend on the machine, so compare results only within one run."""
