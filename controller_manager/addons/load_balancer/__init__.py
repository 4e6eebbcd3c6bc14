"""Assigns IP addresses to Services of type LoadBalancer. `assignment.py` has the allocation logic."""
