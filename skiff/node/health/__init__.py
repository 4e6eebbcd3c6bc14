"""Holds only a module name by which running nodes start a program. The checks are in `skiff.health`."""
