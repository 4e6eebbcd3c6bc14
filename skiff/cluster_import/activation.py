"""The checks before an imported cluster runs its first controller or pod."""

import socket
import ssl
from contextlib import suppress
from pathlib import Path

from kubeclient.rest import RestClient
from skiff.cluster_import import volumes
from skiff.cluster_import.source_cluster import SourceCluster
from skiff.errors import CommandError
from skiff.node.config.settings import ClusterSettings
from skiff.node.host import cidr_conflicts

PROBE_TIMEOUT_SECONDS = 2.0


def check_source_stopped(source: SourceCluster) -> None:
    """Raises CommandError if a server with a certificate of the source's CA responds at an apiserver's address.

    Silence proves nothing, since pods outlive their control plane. That is why the user has to confirm.
    """
    for host, port in source.apiservers:
        with suppress(OSError, ValueError):
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.check_hostname = False
            context.load_verify_locations(cadata=source.ca)
            with socket.create_connection((host, port), PROBE_TIMEOUT_SECONDS) as tcp, context.wrap_socket(tcp):
                raise CommandError(
                    f"the source's apiserver at {host} is still running; stop the control plane and all pods on "
                    "every node of the source, then run `skiff import --source-stopped`"
                )


def check_pod_cidr(node: ClusterSettings) -> None:
    """Raises CommandError if the source's bridge or routes remain on this host, and would take the pods' traffic."""
    if "cni" not in node.disabled_addons:
        for cidr, network in cidr_conflicts.overlaps(node.pod_cidr, cidr_conflicts.host_networks()):
            hint = cidr_conflicts.overlap_hint("--pod-cidr")
            raise CommandError(f"the pod CIDR {cidr} overlaps {network.description}; {hint}")


async def check_data(node_name: str, volumes_directory: Path, client: RestClient) -> None:
    """Raises CommandError if a directory in which this node's pods expect data is missing or empty."""
    persistent_volumes = (await client.get("/api/v1/persistentvolumes"))["items"]
    pods = (await client.get("/api/v1/pods"))["items"]
    missing = [
        f"\n  {directory}"
        for directory in volumes.data_directories(persistent_volumes, pods, volumes_directory)
        if (node_name in directory.nodes or not directory.nodes) and not _has_data(Path(directory.path))
    ]
    if missing:
        raise CommandError(
            f"no pod was started, since these volumes are missing or empty on this host:{''.join(missing)}\n"
            "Copy the data and run `skiff import --source-stopped` again, or add --accept-missing-data"
        )


def _has_data(path: Path) -> bool:
    return any(entry.name != "lost+found" for entry in path.iterdir()) if path.is_dir() else path.exists()
