"""Configuration of a node: file layout, settings, and the components' command lines."""
