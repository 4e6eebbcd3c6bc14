"""Newer features that a Node says it has, in `status.declaredFeatures` (KEP-5328).

Without them, the apiserver rejects certain changes of running pods, and the scheduler puts no pod there that may
restart all of its containers: an older kubelet would ignore it.
"""

RESIZE_POD = "InPlacePodLevelResourcesVerticalScaling"
RESIZE_INIT_CONTAINERS = "InPlacePodVerticalScalingInitContainers"
RESTART_ALL = "RestartAllContainersOnContainerExits"
#: What our nodes declare, sorted by name.
DECLARED = RESIZE_POD, RESIZE_INIT_CONTAINERS, RESTART_ALL
