"""Holds the files that the flags of the hardened profile name; see `skiff.node.config.profiles`."""
