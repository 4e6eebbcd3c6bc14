"""Reads built-in objects in the forms in which upstream's apiserver stores them. Start with `codec.py`."""
