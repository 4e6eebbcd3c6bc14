"""The HTTP server for exec, attach and port-forward. The wire protocols are in `serving.streaming`."""
