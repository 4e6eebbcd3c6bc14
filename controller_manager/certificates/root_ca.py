"""Publishes the apiserver's CA bundle for pods, as a ConfigMap in every namespace and as a ClusterTrustBundle.

Changes by others are reverted. Upstream: pkg/controller/certificates, rootcacertpublisher and
clustertrustbundlepublisher.
"""

import hashlib
from collections.abc import Callable

from controller_manager.views import ConfigMap, Namespace
from kubeclient.informer import InformerFactory
from kubeclient.plan import NOTHING, Create, Delete, Patch, Plan
from kubeclient.rest import MERGE
from kubeclient.runner import Controller
from kubeclient.views import TrustBundle

BUNDLES = "/apis/certificates.k8s.io/v1/clustertrustbundles"
SIGNER = "kubernetes.io/kube-apiserver-serving"
NAME = "kube-root-ca.crt"
DESCRIPTION = "kubernetes.io/description"
TEXT = (
    "Contains a CA bundle that can be used to verify the kube-apiserver when using internal endpoints such as the "
    "internal service IP or kubernetes.default.svc. No other usage is guaranteed across distributions of Kubernetes "
    "clusters."
)


class RootCaPublisher(Controller):
    """Maintains the ConfigMap kube-root-ca.crt in every namespace."""

    name = "root-ca-certificate-publisher"

    def __init__(self, informers: InformerFactory, root_ca: str) -> None:
        self._root_ca = root_ca
        self._namespaces = informers.of("/api/v1/namespaces", Namespace)
        self._maps = informers.of("/api/v1/configmaps", ConfigMap, NAME)

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._namespaces.add_key_handler(enqueue)
        self._maps.add_key_handler(lambda key: enqueue(key.partition("/")[0]))

    def reconcile(self, key: str, now: float) -> Plan:
        namespace = self._namespaces.get(key)
        if namespace is None or namespace.metadata.deletionTimestamp is not None:
            return NOTHING
        data = {"ca.crt": self._root_ca}
        found = self._maps.get(f"{key}/{NAME}")
        path = f"/api/v1/namespaces/{key}/configmaps"
        meta = {"name": NAME, "namespace": key, "annotations": {DESCRIPTION: TEXT}}
        if found is None:
            body = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": meta, "data": data}
            return Plan([[Create(path, body, exists_is_fine=True)]])
        if found.data == data:
            return NOTHING
        surplus: dict[str, str | None] = dict.fromkeys(found.data, None)
        change = {"metadata": {"annotations": {DESCRIPTION: TEXT}}, "data": {**surplus, **data}}
        return Plan([[Patch(f"{path}/{NAME}", change, MERGE)]])


class TrustBundlePublisher(Controller):
    """Publishes the apiserver's CA as a ClusterTrustBundle, named by content hash so that a new CA gets a
    new bundle.
    """

    name = "kube-apiserver-serving-clustertrustbundle-publisher"

    def __init__(self, informers: InformerFactory, root_ca: str) -> None:
        self._root_ca = root_ca
        self._name = f"{SIGNER.replace('/', ':')}:{hashlib.sha256(root_ca.encode()).hexdigest()[:24]}"
        self._bundles = informers.of(BUNDLES, TrustBundle)

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._bundles.add_handler(lambda old, new: enqueue(SIGNER))
        enqueue(SIGNER)

    def reconcile(self, key: str, now: float) -> Plan:
        spec = {"signerName": SIGNER, "trustBundle": self._root_ca}
        mine = {name: one for name, one in self._bundles.items() if one.spec.signerName == SIGNER}
        found = mine.pop(self._name, None)
        old = [Delete(f"{BUNDLES}/{name}", one.metadata.uid) for name, one in mine.items()]
        if found is None:
            body = {"apiVersion": "certificates.k8s.io/v1", "kind": "ClusterTrustBundle"}
            return Plan([[Create(BUNDLES, {**body, "metadata": {"name": self._name}, "spec": spec})], old])
        if found.spec.trustBundle != self._root_ca:
            return Plan([[Patch(f"{BUNDLES}/{self._name}", {"spec": spec}, MERGE)], old])
        return Plan([old])
