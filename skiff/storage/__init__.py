"""Holds only module names by which running nodes start programs; see `skiff.daemons`."""
