"""The repair controller for Service cluster IPs and node ports.

It ensures that every allocation belongs to one Service, and that everything a Service uses is allocated.
`controller.py` runs the loop; `allocation_checks.py` detects the inconsistencies.
"""
