"""The shim's interface for `skiff`, apart from `images/`: containerd configuration, Docker operations,
host features.
"""

from cri_shim.containerd_config import containerd_config
from cri_shim.docker.errands import check_docker, end_docker_containers, load_into_docker
from cri_shim.oci import apparmor_profile
from cri_shim.settings import DEFAULT_PAUSE_IMAGE, has_user_namespaces, runc_features

__all__ = [
    "DEFAULT_PAUSE_IMAGE", "apparmor_profile", "check_docker", "containerd_config",
    "end_docker_containers", "has_user_namespaces", "load_into_docker", "runc_features",
]  # fmt: skip
