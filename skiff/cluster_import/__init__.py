"""The parts of `skiff import`, which creates a cluster from the datastore of kubeadm or k3s.

`source_files` reads keys and values, `objects` decodes them, and `source_cluster` detects the settings. `planner`
decides without any I/O what is skipped or changed. `verification` compares the result with what an apiserver serves.
"""

from skiff import bundled_packages  # noqa: F401 - makes sibling packages importable in a wheel
