"""The repair controller for Service cluster IPs and node ports.

It ensures that every allocation belongs to one Service, and that everything a Service uses is allocated. `upkeep.py`
runs the loop; `findings.py` detects the inconsistencies.
"""
