"""Diagnostics that skiffctl, the pytest fixture, the lessons and the dashboard share.

`why` finds the root cause of a failing object, and `trace` what stops a connection. Both use only API requests with
the caller's own permissions, through `client.Reader`.
"""
