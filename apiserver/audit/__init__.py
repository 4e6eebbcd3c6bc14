"""Audit logging: records requests and responses as `audit.k8s.io/v1` Events.

Start with `policy.py` (audit levels), then `record.py` (one request's data), `audited_server.py` (which collects it),
`backends.py` and `log_file.py` (output). Without `--audit-policy-file` none of this is imported, and requests cost
nothing extra.
"""
