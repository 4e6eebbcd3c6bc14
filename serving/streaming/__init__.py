"""SPDY/3.1, WebSocket pipes and the port-forward protocol, shared by the CRI shim and skiffctl."""
