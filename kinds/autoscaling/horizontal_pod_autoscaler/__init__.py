"""HorizontalPodAutoscalers; `kind.py` declares the `Kind`."""
