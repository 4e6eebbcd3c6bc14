"""Publishes the results of the health checks as one list of problems, and sends notifications about it.

Start with `monitor.py`. `aggregation.py`, `tracking.py` and `messages.py` are pure.
"""
