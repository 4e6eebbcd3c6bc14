"""Finds the root cause of a failing object, and separates what was observed from what is inferred.

Rules are synchronous functions of an object and `evidence.Evidence`; `rules.py` selects them by kind. Only
`collector.py` sends requests. See docs/decisions/0050-diagnosis-rules.md.
"""

from diagnostics.why.collector import diagnose, diagnose_all, summarize
from diagnostics.why.model import Diagnosis, Finding
from diagnostics.why.report import format_diagnosis

__all__ = ["Diagnosis", "Finding", "diagnose", "diagnose_all", "format_diagnosis", "summarize"]
