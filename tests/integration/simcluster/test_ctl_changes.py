"""Commands of skiffctl that change objects: nothing that the user has requested is lost on the way."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from apimachinery import Obj
from skiff.ctl.__main__ import run
from skiff.testing import Cluster
from tests.integration.simcluster.test_pod_failures import pod


def deployment(name: str, image: str = "web", **notes: str) -> Obj:
    containers = [{"name": "web", "image": image}, {"name": "log", "image": "log"}]
    template = {"metadata": {"labels": {"app": name}}, "spec": {"containers": containers}}
    spec = {"selector": {"matchLabels": {"app": name}}, "template": template}
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": name, "annotations": notes},
        "spec": spec,
    }


def test_a_missing_object_does_not_keep_the_others_from_their_labels(cluster: Cluster) -> None:
    cluster.apply(pod("one"), pod("two"))
    assert run(["label", "pods", "one", "missing", "two", "seen=yes"]) == 1
    assert len(cluster.list("pods", "seen=yes")) == 2


def test_a_chosen_port_is_exposed_with_its_protocols(cluster: Cluster) -> None:
    dns = pod("dns")
    ports = [(53, "UDP"), (53, "TCP"), (69, "UDP")]
    dns["spec"]["containers"][0]["ports"] = [{"containerPort": port, "protocol": kind} for port, kind in ports]
    cluster.create(dns)
    for name, more, expected in (("all", [], [*ports, (80, "TCP")]), ("udp", ["--protocol=UDP"], None)):
        assert run(["expose", "pod/dns", f"--name={name}", "--port=53,69,80", *more]) == 0
        created = (cluster.get(f"service/{name}") or {})["spec"]["ports"]
        assert [(port["port"], port["protocol"]) for port in created] == (
            expected or [(53, "UDP"), (69, "UDP"), (80, "UDP")]
        )


def test_rejected_edits_are_saved(
    cluster: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    cluster.create(pod("db"))
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    monkeypatch.setenv("KUBE_EDITOR", "sed -i s/Always/Sometimes/")
    assert run(["edit", "pod/db"]) == 1
    (copy,) = tmp_path.glob("*.yaml")
    assert "restartPolicy: Sometimes" in copy.read_text()
    assert str(copy) in capsys.readouterr().err
    assert copy.stat().st_mode & 0o077 == 0, "it may be a Secret"


def test_deleting_nothing_of_a_file_is_no_error(
    cluster: Cluster, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file = tmp_path / "map.yaml"
    file.write_text("{apiVersion: v1, kind: ConfigMap, metadata: {name: a}}")
    assert [run([verb, "-f", str(file), "-l", "app=other"]) for verb in ("apply", "delete")] == [1, 0]
    assert capsys.readouterr().out == "No resources found\n"


@pytest.mark.slow
def test_patch_reports_no_change(cluster: Cluster, capsys: pytest.CaptureFixture[str]) -> None:
    cluster.create(deployment("web"))
    assert run(["rollout", "status", "deploy/web"]) == 0
    for part in ("", "scale"):
        for dry_run in ("client", "server"):
            for replicas in (1, 2):
                patch = json.dumps({"spec": {"replicas": replicas}})
                assert run(["patch", "deploy/web", f"--subresource={part}", f"--dry-run={dry_run}", "-p", patch]) == 0
                assert ("no change" in capsys.readouterr().out) == (replicas == 1), (part, dry_run)


def test_a_rollback_brings_back_annotations(cluster: Cluster) -> None:
    for manifest in (deployment("web", "one", release="1"), deployment("web", "two", release="2", hotfix="yes")):
        cluster.apply(manifest)
        assert run(["rollout", "status", "deploy/web"]) == 0
    assert run(["rollout", "undo", "deploy/web"]) == 0
    notes = (cluster.get("deployment/web") or {})["metadata"]["annotations"]
    assert notes.keys() == {"release", "deployment.kubernetes.io/revision"}
    assert notes["release"] == "1"


@pytest.mark.slow
def test_rejected_object_does_not_block_others(cluster: Cluster) -> None:
    for image in ("one", "two"):
        cluster.apply(deployment("db"), deployment("web", image))
        assert run(["rollout", "status", "deploy/web"]) == 0
    assert run(["rollout", "undo", "deploy", "db", "web"]) == 1
    patch = [
        {"op": "test", "path": "/metadata/name", "value": "web"},
        {"op": "add", "path": "/spec/replicas", "value": 0},
    ]
    assert run(["patch", "deploy", "db", "web", "--type=json", "-p", json.dumps(patch)]) == 1
    spec = (cluster.get("deployment/web") or {})["spec"]
    assert (spec["template"]["spec"]["containers"][0]["image"], spec["replicas"]) == ("one", 0)


def test_an_empty_name_does_not_stand_for_all(cluster: Cluster) -> None:
    """A script's variable may be unset."""
    cluster.create(deployment("web"))
    assert run(["rollout", "pause", "deploy", ""]) == 1
    assert "paused" not in (cluster.get("deployment/web") or {})["spec"]


def test_a_named_node_is_not_replaced_by_all_with_a_label(cluster: Cluster) -> None:
    assert run(["cordon", "other", "-l", "kubernetes.io/os=linux"]) == 1
    assert not any(node["spec"].get("unschedulable") for node in cluster.list("nodes"))


def test_keys_are_removed_from_the_objects_of_a_file(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    web = deployment("web", old="1")
    web["spec"]["template"]["spec"]["containers"][0]["env"] = [{"name": "old", "value": "1"}]
    (file := tmp_path / "web.json").write_text(json.dumps(web))
    words = ["-f", str(file), "--local", "old-", "new=2", "-o"]
    assert run(["annotate", *words, "jsonpath={.metadata.annotations}"]) == 0
    assert capsys.readouterr().out == '{"new":"2"}'
    assert run(["set", "env", "-c", "web", *words, "jsonpath={..env[*].name}"]) == 0
    assert capsys.readouterr().out == "new"


def test_filename_combines_with_selector_but_not_names(cluster: Cluster, tmp_path: Path) -> None:
    """A shell makes `-f a.json b.json` of `-f *.json`."""
    web = pod("web")
    web["metadata"]["labels"] = {"app": "web"}
    cluster.create(web)
    (file := tmp_path / "a.json").write_text(json.dumps(web))
    assert run(["delete", "-f", str(file), "b.json"]) == 1
    assert run(["get", "-f", str(file), "-l", "app=web"]) == 0
    assert run(["get", "pod/web", "-l", "app=web"]) == 1


@pytest.mark.slow
def test_only_other_values_of_the_chosen_containers_are_overwritten(cluster: Cluster) -> None:
    cluster.create(deployment("web"))
    for container, pair, code in (("web", "A=1", 0), ("log", "A=2", 0), ("web", "A=1", 0), ("web", "A=3", 1)):
        assert run(["set", "env", "deploy/web", "--overwrite=false", "-c", container, pair]) == code, (container, pair)


def test_machine_readable_output_is_accurate(cluster: Cluster, capsys: pytest.CaptureFixture[str]) -> None:
    cluster.create(deployment("web"))
    for words, output in (
        ("get deploy one two --ignore-not-found -o json", ""),
        ("annotate deploy/web missing- -o jsonpath={.kind}", "Deployment"),
        ("scale deploy/web --replicas=2 -o jsonpath={.spec.replicas}", "2"),
    ):
        assert (run(words.split()), capsys.readouterr().out) == (0, output)


def test_a_headless_service_needs_no_port(cluster: Cluster) -> None:
    cluster.create(pod("db"))
    assert run(["expose", "pod/db"]) == 1
    assert run(["expose", "pod/db", "--cluster-ip=None"]) == 0
    assert (cluster.get("service/db") or {})["spec"]["clusterIP"] == "None"


def test_a_taint_is_removed_from_all_nodes_that_have_it(cluster: Cluster) -> None:
    last = max(cluster.add_nodes(2))
    cluster.wait_until_idle()
    assert run(["taint", "node", last, "old:NoSchedule"]) == 0
    assert run(["taint", "nodes", "--all", "old-"]) == 1
    assert not (cluster.get(f"node/{last}") or {})["spec"].get("taints")


def test_drain_reports_no_evictions_when_disabled(cluster: Cluster, capsys: pytest.CaptureFixture[str]) -> None:
    cluster.create(pod("db"))
    cluster.wait("pod/db", "Ready")
    assert run(["drain", "node-1", "--force", "--disable-eviction"]) == 0
    assert "pod/db deleted" in capsys.readouterr().out
