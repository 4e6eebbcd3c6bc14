"""Collects logs and state for a bug report. Files, object fields and words of free text all pass an allow-list."""
