"""Services; `kind.py` declares the `Kind`."""
