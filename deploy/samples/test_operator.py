"""An operator and its test: `pip install` skiff's wheel and kopf, then run `pytest test_operator.py`.

The operator notes in each Website's status what it serves. The test needs no root, no containers and no cluster that
runs already.
"""

import kopf

WEBSITES = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: websites.example.org}
spec:
  group: example.org
  scope: Namespaced
  names: {plural: websites, singular: website, kind: Website}
  versions:
  - name: v1
    served: true
    storage: true
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec: {type: object, required: [image], properties: {image: {type: string}}}
          status: {type: object, x-kubernetes-preserve-unknown-fields: true}
"""
SITE = {"apiVersion": "example.org/v1", "kind": "Website", "metadata": {"name": "w"}, "spec": {"image": "web:1"}}


@kopf.on.create("example.org", "v1", "websites")
async def create(spec, patch, **_):
    patch.status["image"] = spec["image"]


def test_a_website_is_handled(cluster):
    cluster.apply(WEBSITES)
    with cluster.run_operator(kopf.operator, standalone=True):
        cluster.create(SITE)
        cluster.wait("website/w", lambda site: site.get("status", {}).get("image") == "web:1")


def test_recovers_from_faults_and_converges(cluster):
    cluster.apply(WEBSITES)
    with cluster.run_operator(kopf.operator, standalone=True):
        cluster.inject_fault("patch", "websites", code=503, times=2)
        cluster.create(SITE)
        cluster.wait("website/w", lambda site: site.get("status", {}).get("image") == "web:1")
        cluster.restart_apiserver()
        cluster.wait_until_idle()
        cluster.recorded_requests()
        cluster.advance_clock(hours=1)
        cluster.wait_until_idle()
        assert not [request for request in cluster.recorded_requests() if request.changed]
