"""The four ways to change parts of an object: JSON patch, merge patch, strategic merge patch, server-side apply.

Every `apply` returns a changed copy, whose types are unchecked: pass it to `decode_patched_object` first.
"""
