"""The skiffctl commands, one module per command or group of related commands. Imported lazily, for fast startup."""
