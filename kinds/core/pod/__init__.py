"""Pods; `kind.py` declares the `Kind`."""
