"""A worker's certificates besides those that its kubelet requests: for its proxy and DNS server.

Also makes sure that the kubelet serves with a certificate from the authority that clients of kubelets trust.
"""

import ssl

import httpx

from apimachinery.errors import StatusError
from component_base.clock import Clock
from component_base.pki import write_file, write_private
from kubeclient import certificate_files
from kubeclient.certificate_request import CertificateSubject, RequestRefused, obtain
from kubeclient.kubeconfig import KubeConfig
from kubeclient.rest import RestClient
from skiff.cluster.addons.manifests import KUBELET_SERVING_CA, NODE_AGENT_PREFIX, NODE_AGENTS
from skiff.cluster.config.settings import ClusterSettings, Layout, SettingsError
from skiff.cluster.host.probe import accepts
from skiff.cluster.pki import certificates

CLIENT_SIGNER = "kubernetes.io/kube-apiserver-client"
KUBELET_CA_FILE = f"{certificates.KUBELET_CA}.crt"
BOOTSTRAP = "bootstrap-kubelet.conf"
APPROVAL_SECONDS = 60.0
SERVING_PAUSE_SECONDS = 0.5

#: What to do if the node's certificates have expired: the apiserver accepts nothing else that the node has.
ANEW = "run `skiff token create` on a master, and here the command that it prints"


def identity_has_ended(layout: Layout, clock: Clock) -> bool:
    """Whether a worker was off for so long that its kubelet's certificate has ended."""
    path = layout.kubelet / "pki" / certificate_files.CLIENT
    return path.exists() and certificate_files.read(path, clock.now()) is None


async def kubelet_authority(client: RestClient, server: str) -> bytes:
    """The PEM of the authority for kubelets' serving certificates. Raises SettingsError."""
    try:
        found = await client.get(f"/api/v1/namespaces/kube-system/configmaps/{KUBELET_SERVING_CA}")
        return str(found["data"]["ca.crt"]).encode()
    except (StatusError, httpx.TransportError, KeyError) as error:
        what = f"ConfigMap kube-system/{KUBELET_SERVING_CA} of {server}"
        raise SettingsError(f"{what} cannot be read ({error}); `skiff up` on the control plane writes it") from error


async def obtain_agents(client: RestClient, node_name: str, server: str, ca: bytes, clock: Clock) -> dict[str, bytes]:
    """The kubeconfigs of this node's proxy and DNS server, by file name. Raises SettingsError."""
    user = NODE_AGENT_PREFIX + node_name
    try:
        pair = await obtain(client, clock, CertificateSubject(CLIENT_SIGNER, user, NODE_AGENTS), APPROVAL_SECONDS)
    except (StatusError, RequestRefused, httpx.TransportError) as error:
        raise SettingsError(f"no certificate for {user}: {error}") from error
    return dict.fromkeys(certificates.AGENT_FILES, certificates.kubeconfig(server, ca, pair))


def write(layout: Layout, ca: bytes, kubelet_ca: bytes, agents: dict[str, bytes], bootstrap: bytes) -> None:
    """Writes all files that a worker's services read, before they start."""
    write_file(layout.pki / "ca.crt", ca, 0o644)
    write_file(layout.pki / KUBELET_CA_FILE, kubelet_ca, 0o644)
    for file, content in agents.items():
        write_private(layout.kubeconfigs / file, content)
    write_private(layout.kubeconfigs / BOOTSTRAP, bootstrap)


async def renew(settings: ClusterSettings, layout: Layout, clock: Clock, force: bool = False) -> list[str]:
    """Renews the certificates of a node that joined long ago, with the node's own identity.

    Returns the kubeconfigs whose readers must restart. Raises SettingsError, or KubeConfigError if the node has lost
    its identity.
    """
    ca = (layout.pki / "ca.crt").read_bytes()
    are_good = all(
        certificates.is_good_kubeconfig(layout.kubeconfigs / each.path, each, settings.server, ca, clock)
        for each in certificates.agent_kubeconfigs(settings.node_name)
    )
    if are_good and (layout.pki / KUBELET_CA_FILE).exists() and not force:
        return []
    async with RestClient(KubeConfig.load(layout.kubeconfigs / "kubelet.conf"), "skiff", clock) as client:
        kubelet_ca = await kubelet_authority(client, settings.server)
        agents = await obtain_agents(client, settings.node_name, settings.server, ca, clock)
    write_file(layout.pki / KUBELET_CA_FILE, kubelet_ca, 0o644)
    for file, content in agents.items():
        write_private(layout.kubeconfigs / file, content)
    return sorted(agents)


async def serves_verified(settings: ClusterSettings, layout: Layout, clock: Clock, seconds: float) -> bool:
    """Waits until the kubelet serves with a certificate of the cluster; before that, logs and exec are refused."""
    context = ssl.create_default_context(cafile=str(layout.pki / KUBELET_CA_FILE))
    end = clock.monotonic() + seconds
    while clock.monotonic() < end:
        if await accepts(settings.node_ip, settings.ports.kubelet, context):
            return True
        await clock.sleep(SERVING_PAUSE_SECONDS)
    return False
