"""Authorisation: RBAC, the node authorizer, and webhooks.

`modes.build` makes the authorizer of `--authorization-mode`; `denial.forbidden` makes the 403 response.
"""
