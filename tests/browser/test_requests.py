"""The tab Requests of an Ingress, and its API under RBAC. SKIFF_TEST_SCREENSHOTS=DIRECTORY saves a screenshot."""

import os
import time

from playwright.sync_api import Page, expect

from apimachinery import timestamps
from contracts.ingress_traffic import api_path
from skiff.node.addons import bootstrap_manifests
from tests.browser.conftest import RBAC, Shop, log_in
from tests.browser.fake_kubelet import INGRESS_TRAFFIC
from tests.integration.components import caught_up
from tests.unit.kube_proxy.ingress_harness import log_line

INGRESSES = "/apis/networking.k8s.io/v1/namespaces/shop/ingresses"


def test_a_tenant_sees_its_own_requests_and_errors(page: Page, shop: Shop) -> None:
    role = next(body for _, body in bootstrap_manifests.load_section("ingress") if body["kind"] == "ClusterRole")
    shop.create(f"{RBAC}/clusterroles", "requests", rules=role["rules"])
    binding = {
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "requests"},
        "subjects": [{"kind": "ServiceAccount", "name": "viewer", "namespace": "shop"}],
    }
    shop.create(f"{RBAC}/namespaces/shop/rolebindings", "requests", **binding)
    shop.create(INGRESSES, "web", spec={"defaultBackend": {"service": {"name": "web", "port": {"number": 80}}}})
    caught_up(shop.api)
    INGRESS_TRAFFIC.set_routes(["Ingress/shop/web", "Ingress/bank/web"])
    created = timestamps.parse(shop.api.get("/api/v1/namespaces/shop").json()["metadata"]["creationTimestamp"])
    INGRESS_TRAFFIC.add(log_line("Ingress/shop/web", 503, path="/of-a-deleted-namespace"), created - 60)
    for when, requests in ((created, 1000), (time.time(), 273)):
        lines = log_line("Ingress/shop/web") * requests + log_line("Ingress/shop/web", 503, 2000) * 6
        INGRESS_TRAFFIC.add(lines + log_line("Ingress/bank/web") + log_line("Ingress/shop/web", 404, path="/<b>"), when)
    try:
        log_in(page, shop, "viewer", "#!/networking.k8s.io/ingresses/shop/web?tab=requests")
        expect(page.get_by_role("group", name="Requests per minute")).to_contain_text("1,287 in the last hour")
        expect(page.get_by_role("group", name="Server errors")).to_contain_text("12 in the last hour")
        latest = page.get_by_role("group", name="Latest requests")
        expect(latest).to_contain_text("GET /<b> HTTP")
        expect(latest).not_to_contain_text("bank")
        expect(page.locator("canvas")).to_have_count(4)
        if directory := os.environ.get("SKIFF_TEST_SCREENSHOTS"):
            page.screenshot(path=f"{directory}/requests.png", full_page=True)
        with shop.server.http("system:serviceaccount:shop:viewer", ()) as viewer:
            for resource in ("accesslog", "traffic"):
                statuses = [viewer.get(api_path(resource, scope)).status_code for scope in ("shop", "bank", "")]
                assert statuses == [200, 403, 403]
            for query in ("tailLines=-1", "tailLines=x", "object=web"):
                assert viewer.get(f"{api_path('accesslog', 'shop')}?{query}").status_code == 400
            assert "bank" not in viewer.get(f"{api_path('accesslog', 'shop')}?namespace=bank").text
    finally:
        for collection, name in ((INGRESSES, "web"), (f"{RBAC}/namespaces/shop/rolebindings", "requests")):
            shop.api.delete(f"{collection}/{name}")
