"""Labs: clusters of several hosts on one machine, to try them and to break them. `make lab-up` starts one.

`installations.py` says which hosts an installation has. They are containers (`compose.sh`, `compose_file.py`) or,
without Docker, network namespaces: `hosts.py` makes these, and `cluster.py` has them join as real hosts do.
"""
