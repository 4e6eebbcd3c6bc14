"""`make test SUITE=devices`: CDI devices compared with containerd 2, and OCI runtimes in a cluster.

No test uses a real GPU. The device files are aliases of /dev/zero and /dev/full.
"""
