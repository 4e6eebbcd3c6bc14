"""The OCI runtimes that nodes offer besides runc if they are installed, and the Node labels that say where.

A node's runtime reports its handlers, which the kubelet writes to the Node's `status.runtimeHandlers`. A controller
turns them into labels, and into RuntimeClasses that select these labels.
"""

#: The binary of each handler. The names are those of k3s, so that manifests for it work unchanged.
BINARIES = {
    "crun": "crun",
    "nvidia": "nvidia-container-runtime",
    "nvidia-cdi": "nvidia-container-runtime.cdi",
}
#: With a handler's name, a label that is "true" on the nodes which have it.
LABEL_PREFIX = "runtime.skiff.dev/"
