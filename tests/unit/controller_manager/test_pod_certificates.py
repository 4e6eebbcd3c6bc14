"""The ClusterTrustBundle of the apiserver's certificate, and the end of PodCertificateRequests."""

import pytest

from controller_manager.certificates.root_ca import BUNDLES, TrustBundlePublisher
from controller_manager.certificates.signing import POD_CERTIFICATE_REQUESTS, CsrCleaner
from tests.unit.controller_manager.caches import NOW, Caches, actions, creates, deletes, patches


def test_apiserver_ca_is_published_once() -> None:
    caches, seen = Caches(), list[str]()
    controller = TrustBundlePublisher(caches.informers, "PEM")
    controller.watch(seen.append)
    assert len(seen) == 1, "a new cluster has no bundle whose change could begin the work"
    (created,) = creates(controller.reconcile(seen[0], NOW))
    assert created.body["metadata"]["name"] == "kubernetes.io:kube-apiserver-serving:384fb9a44fabe158be2757b9"
    caches.put(BUNDLES, created.body)
    assert not actions(controller.reconcile(seen[0], NOW))

    caches.put(BUNDLES, {**created.body, "spec": {**created.body["spec"], "trustBundle": "other"}})
    (change,) = patches(controller.reconcile(seen[0], NOW))
    assert change.body["spec"]["trustBundle"] == "PEM"


def test_only_own_stale_trust_bundles_are_deleted() -> None:
    caches = Caches()
    controller = TrustBundlePublisher(caches.informers, "PEM")
    caches.put(BUNDLES, {"metadata": {"name": "old"}, "spec": {"signerName": "kubernetes.io/kube-apiserver-serving"}})
    caches.put(BUNDLES, {"metadata": {"name": "foreign"}, "spec": {"signerName": "example.com/x"}})
    caches.put(BUNDLES, {"metadata": {"name": "plain"}, "spec": {}})
    assert deletes(controller.reconcile("", NOW)) == ["old"]


def test_requests_live_for_a_quarter_of_an_hour() -> None:
    caches = Caches()
    controller = CsrCleaner(caches.informers, POD_CERTIFICATE_REQUESTS)
    caches.put(POD_CERTIFICATE_REQUESTS, {"metadata": {"name": "r", "namespace": "web"}})
    assert controller.reconcile("web/r", NOW).requeue_after == pytest.approx(841)
    (deletion,) = actions(controller.reconcile("web/r", NOW + 841))
    assert deletion.path == "/apis/certificates.k8s.io/v1/namespaces/web/podcertificaterequests/r"  # type: ignore[union-attr]
