"""The health checks of `skiff status` and `skiff doctor`. To add one, see `registry.py`."""
