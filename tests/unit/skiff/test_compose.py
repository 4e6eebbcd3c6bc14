"""The conversion of Compose projects, from the model that `docker-compose config` prints."""

from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
import yaml

from apimachinery import Obj
from skiff.compose import containers, develop, docker_names, images, manifests, target, watch
from skiff.compose.documents import to_yaml
from skiff.compose.project import Project
from skiff.errors import CommandError
from skiff.rootless import namespaces
from skiff.rootless.directory import NodeDirectory

LOOPBACK = {"target": 80, "published": "8000", "host_ip": "127.0.0.1"}


def project_of(**services: Obj) -> Project:
    return Project({"name": "shop", "services": services, "volumes": {"my_data": {}, "my-data": {}}})


def objects_of(**services: Obj) -> dict[str, Any]:
    printed = to_yaml(manifests.convert(project_of(**services)))
    return {f"{obj['kind']}/{obj['metadata']['name']}": obj.get("spec") for obj in yaml.safe_load_all(printed)}


@pytest.mark.parametrize(
    ("service", "expected"),
    [
        ({"command": ["a"]}, {"command": None, "args": ["a"]}),
        ({"entrypoint": ["a"], "command": ["$(b) $c $$"]}, {"command": ["a"], "args": ["$$(b) $c $$$"]}),
        ({"entrypoint": [], "command": ["a"]}, {"command": ["a"], "args": None}),
        ({"environment": {"A": "no", "B": None}}, {"env": [{"name": "A", "value": "no"}]}),
        ({"user": "root:0"}, {"securityContext": {"runAsUser": 0, "runAsGroup": 0}}),
        ({"mem_limit": str(3 << 20)}, {"resources": {"limits": {"memory": "3Mi"}, "requests": {"memory": "0"}}}),
        ({"healthcheck": {"test": ["CMD", "a"], "disable": True}}, {"readinessProbe": None}),
        ({"ports": [LOOPBACK]}, {"ports": [{"containerPort": 80, "hostIP": "127.0.0.1", "hostPort": 8000}]}),
    ],
)
def test_container(service: Obj, expected: Obj) -> None:
    (container,) = objects_of(web=service)["Deployment/web"]["template"]["spec"]["containers"]
    assert {key: container.get(key) for key in expected} == expected


def test_a_loopback_port_is_in_no_service_or_policy() -> None:
    ports = [{"target": 90, "published": "9000"}, LOOPBACK, {"target": 70, "host_ip": "127.0.0.1"}]
    objects = objects_of(web={"ports": ports, "networks": {"a": None}}, db={"networks": {"b": None}})
    assert [port["targetPort"] for spec in objects.values() if spec for port in spec.get("ports", ())] == [90]
    assert objects["NetworkPolicy/web"]["ingress"][1:] == [{"ports": [{"port": 90}]}]


def test_an_awaited_service_is_a_job() -> None:
    objects = objects_of(seed={}, web={"depends_on": {"seed": {"condition": "service_completed_successfully"}}})
    assert {"Job/seed", "Deployment/web"} <= objects.keys()


def test_all_keys_that_cannot_be_honoured_are_named_at_once() -> None:
    volumes = [{"type": "volume", "source": name, "target": f"/{name}"} for name in ("my_data", "my-data")]
    project = project_of(
        my_db={"network_mode": "none", "logging": {"driver": "none"}, "x-mine": 1, "future": 0, "volumes": volumes},
        web={"deploy": {"resources": {"limits": {"pids": 5}}}, "environment": {"URL": "sql://my_db/x"}, "user": "www"},
    )
    with pytest.raises(CommandError) as error:
        manifests.convert(project)
    expected = ["network_mode", "future", "limits.pids", "connect to my-db", "web.user", "Claim my-data"]
    assert [text for text in expected if text in str(error.value)] == expected
    assert len(project.errors) == len(expected)
    assert project.warnings == ["services.my_db.logging is ignored: use `skiff compose logs`"]


@pytest.mark.parametrize(("nodes", "errors"), [([True], 0), ([False], 3), ([False, True], 2)])
def test_local_features_need_a_local_node(
    nodes: list[bool], errors: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "none"))
    monkeypatch.setattr(target, "is_this_host", lambda node: node["local"])
    project = project_of(web={"build": {}, "ports": [LOOPBACK], "volumes": [{"type": "bind", "source": str(tmp_path)}]})
    target.check(project, target.Target(None, ""), [{"local": is_local} for is_local in nodes])
    assert len(project.errors) == errors


def test_services_that_use_this_host_stay_on_it_when_nodes_join(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(target, "is_this_host", lambda _: True)
    labels = {"kubernetes.io/hostname": "first"}
    node = {"metadata": {"labels": labels}, "status": {"addresses": [{"type": "InternalIP", "address": "10.0.0.1"}]}}
    project = project_of(
        bind={"volumes": [{"type": "bind", "source": "/srv/db", "target": "/data"}]},
        address={"ports": [LOOPBACK]},
        network={"network_mode": "host"},
        movable={"ports": [{"target": 80, "published": "8001"}]},
    )
    project.cluster = target.facts(target.Target(None), [node])
    selectors = {
        obj["metadata"]["name"]: obj["spec"]["template"]["spec"].get("nodeSelector")
        for obj in yaml.safe_load_all(to_yaml(manifests.convert(project)))
        if obj["kind"] == "Deployment"
    }
    assert selectors == {"bind": labels, "address": labels, "network": labels, "movable": None}


def test_a_rootless_node_does_not_bind_its_own_files_for_the_hosts(tmp_path: Path) -> None:
    project = project_of(web={"volumes": [{"type": "bind", "source": "/var/log"}]})
    target.check(project, target.Target(NodeDirectory(tmp_path)), [{}])
    assert project.errors == ["services.web.volumes: a rootless node does not see the host's /var/log"]


@pytest.mark.parametrize("name", ["later", "later/missing", "link"])
@pytest.mark.parametrize("read_only", [False, True])
def test_a_directory_that_a_running_node_does_not_see_gets_no_data(
    name: str, read_only: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    on_node = Path(f"{tmp_path}/root{tmp_path}")
    on_node.mkdir(parents=True)
    monkeypatch.setattr(namespaces, "_root", lambda _: f"{tmp_path}/root")
    for directory in ("earlier", "later"):
        (tmp_path / directory).mkdir()
    (on_node / "earlier").symlink_to(tmp_path / "earlier")
    for parent in (tmp_path, on_node):
        (parent / "link").symlink_to(tmp_path / "later")
    sources = f"{tmp_path}/earlier", f"{tmp_path}/earlier/missing", f"{tmp_path}/{name}"
    mounts = [{"type": "bind", "source": source, "read_only": read_only, "bind": {}} for source in sources]
    project = project_of(web={"volumes": mounts})
    target.check(project, target.Target(NodeDirectory(tmp_path)), [{}])
    (remark,) = project.warnings if read_only else project.errors
    assert f"does not see the host's {sources[2]};" in remark


def test_what_containers_write_is_not_watched(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    for name in ("web/Dockerfile", "web/app.py", "web/uploads/file", "web/.git/index"):
        Path(name).parent.mkdir(exist_ok=True)
        Path(name).touch()
    mount = {"type": "bind", "source": f"{tmp_path}/web/uploads"}
    project = project_of(web={"build": {"context": f"{tmp_path}/web"}, "volumes": [mount]})
    assert {path.name for _, path in watch.scan(project)} == {"Dockerfile", "app.py"}


def project_with_volume(definition: Obj) -> Project:
    mounts = [{"type": "volume", "source": "data", "target": "/data"}]
    return Project({"name": "shop", "services": {"db": {"volumes": mounts}}, "volumes": {"data": definition}})


@pytest.mark.parametrize(("name", "claim"), [("shop_data", "data"), ("test_data", "test-data")])
def test_a_volume_with_another_name_has_other_data(name: str, claim: str) -> None:
    documents = manifests.convert(project_with_volume({"name": name}))
    assert [document.name for document in documents if document.kind == "PersistentVolumeClaim"] == [claim]


def test_watch_rules_follow_dockerignore_and_spare_bind_mounts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    for name in ("src/a.py", "src/deep/b.py", "src/c.txt", "src/key.py", "src/old/d.py", "src/bound/e.py"):
        Path(name).parent.mkdir(exist_ok=True)
        Path(name).touch()
    Path(".dockerignore").write_text("src/key.py")
    rule = {"action": "sync", "path": f"{tmp_path}/src", "target": "/app", "include": ["**/*.py"], "ignore": ["old/"]}
    rules = [rule, rule | {"path": f"{tmp_path}/src/bound", "target": "/app/bound"}]
    mount = {"type": "bind", "source": f"{tmp_path}/src/bound", "target": "/app/bound"}
    project = project_of(web={"build": {"context": str(tmp_path)}, "develop": {"watch": rules}, "volumes": [mount]})
    synced = {develop.container_path(rule, path) for rule, path in watch.scan(project) if rule.target}
    assert synced == {"/app/a.py", "/app/deep/b.py"}


def test_a_shared_image_is_built_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(images, "_skiff_image", run := Mock())
    build = {"context": "/src"}
    project = project_of(a={"build": build}, b={"build": build | {"target": "b"}}, c={"build": build})
    images.build_all(project, project.services, target.Target(None), print)
    tags = [[word[-1] for word in call.args[1:] if word.startswith("--tag")] for call in run.call_args_list]
    assert tags == [["a", "c"], ["b"]]


def test_the_file_overrides_parts_of_an_images_healthcheck() -> None:
    project = project_of(web={"healthcheck": {"retries": 7}}, worker={"healthcheck": {"disable": True}})
    image = {"config": {"Healthcheck": {"Test": ["CMD", "check"], "Interval": 2 * 10**9, "Retries": 1}}}
    project.images = dict.fromkeys(project.services, image)
    expected = {"exec": {"command": ["check"]}, "periodSeconds": 2, "timeoutSeconds": 30, "failureThreshold": 7}
    assert [containers.readiness_probe(project, name) for name in project.services] == [expected, None]


def test_outside_names_are_tried_before_the_search_list() -> None:
    pod = objects_of(web={})["Deployment/web"]["template"]["spec"]
    assert pod["dnsConfig"] == {"options": [{"name": "ndots", "value": "1"}]}


def test_names_that_only_docker_resolves_are_reported() -> None:
    project = project_of(web={"scale": 2}, db={"command": ["shop-web-2:80", "shop-db-1", "127.0.0.110"]})
    docker_names.check(project)
    assert project.warnings == ["services.db uses shop-web-2, which only Docker has; write web"]


@pytest.mark.parametrize("separator", ["\n", "\x85", "\u2028", "\u2029"])
def test_a_comment_cannot_add_an_object(separator: str) -> None:
    mount = {"type": "volume", "target": separator.join(["/a", "kind: Extra", "---", "#"])}
    documents = manifests.convert(project_of(web={"volumes": [mount]}))
    assert [obj["kind"] for obj in yaml.safe_load_all(to_yaml(documents))] == [item.kind for item in documents]


@pytest.mark.parametrize(("kind", "source"), [("bind", "/srv/site"), ("volume", "my_data")])
def test_a_read_only_mount_stays_read_only(kind: str, source: str) -> None:
    mount = {"type": kind, "source": source}
    mounts = [mount | {"target": "/rw"}, mount | {"target": "/ro", "read_only": True}]
    (container,) = objects_of(web={"volumes": mounts})["Deployment/web"]["template"]["spec"]["containers"]
    assert {m["mountPath"]: m.get("readOnly", False) for m in container["volumeMounts"]} == {"/rw": False, "/ro": True}


@pytest.mark.parametrize("swapped", ["conf", "conf/site"])
def test_a_container_cannot_lead_the_search_for_names_out_of_its_bind_mount(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, swapped: str
) -> None:
    for name in ("mount/conf/site", "mount/plain", "host/conf/site", "single"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(docker_names.DOCKER_RESOLVER.ljust(5000))
    (tmp_path / "link").symlink_to("single")
    listings = {root: docker_names._files(root) for root in (tmp_path / "mount", tmp_path / "link")}
    monkeypatch.setattr(docker_names, "_files", listings.get)
    (tmp_path / "mount" / swapped).rename(tmp_path / "moved")
    (tmp_path / "mount" / swapped).symlink_to(tmp_path / "host" / swapped)
    project = project_of(web={"volumes": [{"type": "bind", "source": str(root)} for root in listings]})
    docker_names.check(project)
    assert [warning.split()[0] for warning in project.warnings] == [f"{tmp_path}/link", f"{tmp_path}/mount/plain"]
