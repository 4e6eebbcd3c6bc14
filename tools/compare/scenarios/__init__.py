"""Differential tests of controllers: the same scenario must lead both clusters to the same state.

A scenario is a list of steps (see `steps.py`). `generate.py` generates scenarios, `run.py` runs them concurrently and
minimizes those that differ, `state.py` compares cluster states, and `stage.py` runs a cluster.
"""
