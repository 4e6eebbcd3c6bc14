"""Formats objects for `describe`, as tab-separated lines that `printing.columns.align_tabs` aligns.

Each describer is a pure function `(obj, related) -> list[str]`. `ctl/commands/describe.py` fetches the related objects
first.
"""
