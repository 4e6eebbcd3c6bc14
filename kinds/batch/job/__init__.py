"""Jobs; `kind.py` declares the `Kind`."""
