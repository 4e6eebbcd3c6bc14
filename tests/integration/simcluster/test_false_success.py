"""A test with the fixture `cluster` must fail if its operator does nothing or too much, or if a field is misspelt."""

import os
import re
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from apimachinery import Obj
from skiff.testing import Cluster, ClusterError

README = Path(__file__).parents[3] / "README.md"
CRD = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.org}
spec:
  group: example.org
  scope: Namespaced
  names: {plural: widgets, kind: Widget}
  versions:
  - name: v1
    served: true
    storage: true
    schema: {openAPIV3Schema: {type: object, properties: {spec: {type: object, properties: {size: {type: integer}}}}}}
"""
OPERATOR = """
import kopf, lightkube, lightkube.codecs

@kopf.on.create("widgets")
def created(name, **_):
    labels = {"app": name}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "app", "image": "app"}]}}
    spec = {"selector": {"matchLabels": labels}, "template": template}
    deployment = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}, "spec": spec}
    lightkube.Client().create(lightkube.codecs.from_dict(deployment))
"""
IDLE_OPERATOR = """
import kopf, skiff.testing

skiff.testing.Cluster.wait.__defaults__ = (3, "")  # a shorter timeout

@kopf.on.create("widgets")
def created(**_):
    pass
"""
WIDGET = {"apiVersion": "example.org/v1", "kind": "Widget", "metadata": {"name": "w"}}
CONFIG_MAP = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "c"}, "data": {"state": "good"}}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("operator", "result"),
    [(OPERATOR, "1 passed"), (IDLE_OPERATOR, "deployment/w is not Available")],
    ids=["working", "idle"],
)
def test_the_example_in_readme_tests_the_operator(tmp_path: Path, operator: str, result: str) -> None:
    (example,) = re.findall(r"```python\n(.*?)```", README.read_text(), re.DOTALL)
    (tmp_path / "test_example.py").write_text(example)
    (tmp_path / "my_operator.py").write_text(operator)
    (tmp_path / "deploy").mkdir()
    (tmp_path / "deploy/crd.yaml").write_text(CRD)
    command = [sys.executable, "-m", "pytest", "-p", "skiff.testing.plugin"]
    environment = os.environ | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    ended = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
    assert result in ended.stdout, ended.stdout


def test_unknown_fields_are_rejected_unless_validation_is_off(cluster: Cluster) -> None:
    cluster.apply(CRD)
    spec = {"spec": {"size": 1, "sise": 2}}
    with pytest.raises(ClusterError, match=r'unknown field "spec\.sise"'):
        cluster.create(WIDGET | spec)
    with pytest.raises(ClusterError, match=r"spec\.sise"):
        cluster.apply(WIDGET | spec)
    with pytest.raises(ClusterError, match='unknown field "date"'):
        cluster.create(CONFIG_MAP | {"date": {}})
    assert cluster.create(WIDGET | spec, validate=False)["spec"] == {"size": 1}

    patch = {"spec": {"size": 3, "sise": 4}}
    with pytest.raises(ClusterError, match=r'unknown field "spec\.sise"'):
        cluster.patch("widget/w", patch)
    assert cluster.patch("widget/w", patch, validate=False)["spec"] == {"size": 3}


def is_good(config_map: Obj) -> bool:
    return bool(config_map["data"]["state"] == "good")


def test_a_condition_that_holds_takes_the_whole_period(cluster: Cluster) -> None:
    cluster.create(CONFIG_MAP)
    start = time.monotonic()
    cluster.assert_holds("configmap/c", is_good, duration=0.1)
    cluster.assert_holds("configmap/other", "deleted", duration=0.1)
    assert time.monotonic() - start >= 0.19


@pytest.mark.parametrize(
    ("resource", "condition", "duration", "error", "message"),
    [
        ("configmap/c", "deleted", 0.01, AssertionError, "was not deleted after 0.0 s"),
        ("configmap/other", is_good, 0.01, AssertionError, "no such object"),
        ("confgimap/c", "deleted", 0.01, ClusterError, "has no resource"),
        ("deployment/web/scale", "deleted", 0.01, ClusterError, "subresource"),
        ("configmap/c", is_good, 0, ClusterError, "positive"),
    ],
)
def test_what_cannot_hold_or_be_checked_fails(
    cluster: Cluster, resource: str, condition: Any, duration: float, error: type[Exception], message: str
) -> None:
    cluster.create(CONFIG_MAP)
    with pytest.raises(error, match=message):
        cluster.assert_holds(resource, condition, duration)


def flicker(cluster: Cluster) -> None:
    for state in ("bad", "good"):
        cluster.patch("configmap/c", {"data": {"state": state}})


def recreate(cluster: Cluster) -> None:
    cluster.delete("configmap/c")
    cluster.create(CONFIG_MAP)


@pytest.mark.slow
@pytest.mark.parametrize(("change", "message"), [(flicker, '"state": "bad"'), (recreate, "no such object")])
def test_a_change_that_is_undone_at_once_is_noticed(
    cluster: Cluster, change: Callable[[Cluster], None], message: str
) -> None:
    cluster.create(CONFIG_MAP)
    done = threading.Event()

    def repeat() -> None:  # on a busy machine, a single change could miss the period
        while not done.wait(0.3):
            change(cluster)

    (thread := threading.Thread(target=repeat)).start()
    try:
        with pytest.raises(AssertionError, match=message):
            cluster.assert_holds("configmap/c", is_good, duration=2)
    finally:
        done.set()
        thread.join()


def test_an_operator_that_has_died_does_not_count_as_well_behaved(cluster: Cluster) -> None:
    with pytest.raises(ClusterError, match="exited without a request"), cluster.run_operator(["true"]):
        cluster.assert_holds("configmap/c", "deleted", duration=0.01)


async def test_it_does_not_block_an_operator_on_the_tests_event_loop(cluster: Cluster) -> None:
    with pytest.raises(ClusterError, match="async_"):
        cluster.assert_holds("configmap/c", "deleted", duration=0.01)
    await cluster.async_.assert_holds("configmap/c", "deleted", duration=0.01)


@pytest.mark.slow
def test_a_longer_quiet_period_outlasts_a_longer_silence(cluster: Cluster) -> None:
    subprocess.run([sys.executable, "-m", "skiff.ctl", "get", "--raw=/api/v1/pods"], check=True)
    with pytest.raises(ClusterError, match="not idle"):
        cluster.wait_until_idle(timeout=0.6, quiet_period=600)
    cluster.wait_until_idle(quiet_period=1)
