"""Runs the sandbox launcher. Other versions of skiff start it by this module name, so the name must not change."""

from skiff.node.sandbox.launcher import main

if __name__ == "__main__":
    main()
