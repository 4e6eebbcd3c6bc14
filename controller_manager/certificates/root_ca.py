"""Publishes the apiserver's CA bundle for pods, as a ConfigMap in every namespace and as a ClusterTrustBundle.

Changes by others are reverted. Upstream: pkg/controller/certificates, rootcacertpublisher and
clustertrustbundlepublisher.
"""

import hashlib
from collections.abc import Callable

from controller_manager.views import ConfigMap, Namespace
from kubeclient.controller_runner import Controller
from kubeclient.informer import InformerFactory
from kubeclient.reconcile_plan import EMPTY_PLAN, Create, Delete, Patch, Plan
from kubeclient.rest import MERGE_PATCH
from kubeclient.views import TrustBundle

BUNDLES = "/apis/certificates.k8s.io/v1/clustertrustbundles"
#: An apiserver that emulates 1.36 or older has no ClusterTrustBundles, but may restart as a newer one.
UNSERVED_RETRY_SECONDS = 300.0
SIGNER = "kubernetes.io/kube-apiserver-serving"
CONFIG_MAP_NAME = "kube-root-ca.crt"
DESCRIPTION_ANNOTATION = "kubernetes.io/description"
DESCRIPTION_TEXT = (
    "Contains a CA bundle that can be used to verify the kube-apiserver when using internal endpoints such as the "
    "internal service IP or kubernetes.default.svc. No other usage is guaranteed across distributions of Kubernetes "
    "clusters."
)


class RootCaPublisher(Controller):
    """Maintains the ConfigMap kube-root-ca.crt in every namespace."""

    name = "root-ca-certificate-publisher"

    def __init__(self, informers: InformerFactory, root_ca: str) -> None:
        self._root_ca = root_ca
        self._namespaces = informers.informer_for("/api/v1/namespaces", Namespace)
        self._config_maps = informers.informer_for("/api/v1/configmaps", ConfigMap, CONFIG_MAP_NAME)

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._namespaces.add_key_handler(enqueue)
        self._config_maps.add_key_handler(lambda key: enqueue(key.partition("/")[0]))

    def reconcile(self, key: str, now: float) -> Plan:
        namespace = self._namespaces.get(key)
        if namespace is None or namespace.metadata.deletionTimestamp is not None:
            return EMPTY_PLAN
        data = {"ca.crt": self._root_ca}
        config_map = self._config_maps.get(f"{key}/{CONFIG_MAP_NAME}")
        path = f"/api/v1/namespaces/{key}/configmaps"
        meta = {"name": CONFIG_MAP_NAME, "namespace": key, "annotations": {DESCRIPTION_ANNOTATION: DESCRIPTION_TEXT}}
        if config_map is None:
            body = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": meta, "data": data}
            return Plan([[Create(path, body, ignore_exists=True)]])
        if config_map.data == data:
            return EMPTY_PLAN
        removed_keys: dict[str, str | None] = dict.fromkeys(config_map.data, None)
        patch = {
            "metadata": {"annotations": {DESCRIPTION_ANNOTATION: DESCRIPTION_TEXT}},
            "data": {**removed_keys, **data},
        }
        return Plan([[Patch(f"{path}/{CONFIG_MAP_NAME}", patch, MERGE_PATCH)]])


class TrustBundlePublisher(Controller):
    """Publishes the apiserver's CA as a ClusterTrustBundle, named by content hash so that a new CA gets a
    new bundle.
    """

    name = "kube-apiserver-serving-clustertrustbundle-publisher"

    def __init__(self, informers: InformerFactory, root_ca: str) -> None:
        self._root_ca = root_ca
        self._name = f"{SIGNER.replace('/', ':')}:{hashlib.sha256(root_ca.encode()).hexdigest()[:24]}"
        self._bundles = informers.informer_for(BUNDLES, TrustBundle)

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._bundles.add_handler(lambda old, new: enqueue(SIGNER))
        enqueue(SIGNER)

    def reconcile(self, key: str, now: float) -> Plan:
        if not self._bundles.is_served:
            return Plan([], UNSERVED_RETRY_SECONDS)
        spec = {"signerName": SIGNER, "trustBundle": self._root_ca}
        signer_bundles = {name: bundle for name, bundle in self._bundles.items() if bundle.spec.signerName == SIGNER}
        current = signer_bundles.pop(self._name, None)
        deletions = [Delete(f"{BUNDLES}/{name}", bundle.metadata.uid) for name, bundle in signer_bundles.items()]
        if current is None:
            body = {"apiVersion": "certificates.k8s.io/v1", "kind": "ClusterTrustBundle"}
            return Plan([[Create(BUNDLES, {**body, "metadata": {"name": self._name}, "spec": spec})], deletions])
        if current.spec.trustBundle != self._root_ca:
            return Plan([[Patch(f"{BUNDLES}/{self._name}", {"spec": spec}, MERGE_PATCH)], deletions])
        return Plan([deletions])
