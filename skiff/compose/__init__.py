"""Runs Compose projects on a cluster. See docs/compose.md.

`project.py` has Docker Compose read the files. `manifests.py` converts the result without I/O, and `deploy.py`
applies it. `lifecycle.py` has the steps of `up` and `down`, and `develop.py` those of `--watch`.
"""
