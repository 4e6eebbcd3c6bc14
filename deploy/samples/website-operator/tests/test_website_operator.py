"""Each of these tests catches one of the mistakes in `plant_mistakes.py`."""

import subprocess

import kopf
import website_operator  # noqa: F401 - registers its handlers
import yaml

WEBSITE = {"apiVersion": "example.org/v1", "kind": "Website", "metadata": {"name": "shop"}, "spec": {"image": "web:1"}}


def test_website_gets_a_deployment(cluster):
    with cluster.run_operator(kopf.operator, service_account="website-operator"):
        cluster.create(WEBSITE)
        cluster.wait("deployment/shop", "Available", timeout=20)
        cluster.delete("website/shop")
        cluster.wait("deployment/shop", "deleted")


def test_operator_pod_starts(cluster):
    cluster.wait("deployment/website-operator", "Available", timeout=5)


def test_migration_succeeds(cluster):
    cluster.wait("job/migrate-1", "Complete", timeout=10)
    (pod,) = cluster.list("pods", "job-name=migrate-1")
    assert "applied 002.sql" in cluster.read_subresource(f"pod/{pod['metadata']['name']}", "log")


def test_no_field_is_dropped(cluster):
    """An apiserver silently drops the fields of features that are still disabled in its version."""
    manifests = subprocess.check_output(["helm", "get", "manifest", "websites", "--namespace=websites"])
    for manifest in filter(None, yaml.safe_load_all(manifests)):
        stored = cluster.get(f"{manifest['kind']}/{manifest['metadata']['name']}")
        dropped = set(field_paths(manifest)) - set(field_paths(stored))
        assert not dropped, f"Kubernetes {cluster.kubernetes_version} dropped {sorted(dropped)}"


def field_paths(value, path=""):
    yield path
    if isinstance(value, dict | list):
        for key, item in value.items() if isinstance(value, dict) else enumerate(value):
            yield from field_paths(item, f"{path}.{key}")
