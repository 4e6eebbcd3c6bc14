"""An operator that keeps a Deployment for each Website. Run it with `kopf run -A website_operator.py`."""

import kopf
import lightkube
from lightkube.resources.apps_v1 import Deployment


@kopf.on.startup()
def configure(settings, **_):
    settings.peering.standalone = True
    settings.scanning.disabled = True  # it would need permissions for CRDs and namespaces
    settings.posting.enabled = False


@kopf.on.create("example.org", "v1", "websites")
@kopf.on.update("example.org", "v1", "websites")
def reconcile(name, spec, **_):
    labels = {"website": name}
    pod = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "web", "image": spec["image"]}]}}
    deployment = {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": name},
        "spec": {"selector": {"matchLabels": labels}, "template": pod},
    }
    kopf.adopt(deployment)
    lightkube.Client(field_manager="website-operator").apply(Deployment.from_dict(deployment), force=True)
