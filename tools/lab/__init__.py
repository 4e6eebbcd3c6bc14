"""Labs: clusters of several hosts on one machine, to try them and to break them. `make lab-up` starts one.

Its hosts are network namespaces, so it needs no Docker. `installations.py` says which hosts a topology has,
`machine.py` makes them, and `cluster.py` has them join as real hosts do. For the lab in Docker, see compose.yaml.
"""
