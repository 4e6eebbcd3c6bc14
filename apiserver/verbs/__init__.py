"""The REST handlers, one module per verb, and their shared decoding, rendering and dispatch code."""
