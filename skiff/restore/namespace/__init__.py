"""Restores the API objects of one namespace, or a copy of it under another name.

`namespace_restore_plan.py` and `namespace_copy.py` decide, and `namespace_restore.py` creates the objects.
"""
