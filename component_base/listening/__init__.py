"""What all TCP listeners share, whatever they speak (docs/listeners.md).

`listener.py` accepts connections and wraps each in a guard (`connection_guard.py`), which charges it to the budget for
unauthenticated clients (`budget.py`). `tls.py` comes on top of the guard. `request_headers.py` validates HTTP request
heads.
"""
