"""Holds the stable module name of the sandbox launcher."""
