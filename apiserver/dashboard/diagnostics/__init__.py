"""Runs `diagnostics`, the code behind `skiffctl why` and `trace`, for the dashboard.

The rules match patterns against logs and objects that users control, so they never run in the apiserver's process.
`pool.py` starts `worker.py`, which evaluates `queries.py`. A worker gets no credentials: `relay.py` checks its API
requests, and `asgi_client.py` sends them through the apiserver's handler chain as the user.
"""
