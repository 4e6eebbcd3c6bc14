"""Clusters whose nodes are Docker or Podman containers: `skiff cluster`.

`engine` runs the container engine's CLI, `nodes` joins node containers into a cluster, `lifecycle` creates and deletes
named clusters, and `contexts` maintains the user's kubeconfig. All state is in the engine, as labels.
"""
