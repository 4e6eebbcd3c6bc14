"""A migration stops only the pods that have to move, and only for a node that has room for them."""

import asyncio
import re
from functools import partial
from typing import Any

import pytest

from apimachinery import Obj
from skiff.backup import host_paths
from skiff.backup.agent_service import NodeBackups
from skiff.operations import cluster as operations
from skiff.restore.move import execution, plan
from skiff.restore.move.agent_service import NodeMoves
from skiff.restore.move.options import MoveOptions
from tests.support.simulated_backups import claim, workload
from tests.support.simulated_moves import HOSTNAME, PATH, Home, mounting, unschedule

pytestmark = pytest.mark.slow


def deploy_web_next_to_wiki(home: Home) -> None:
    """Both mount PATH, and `web` also has the PVC `data`."""
    pod = mounting(PATH)
    pod["volumes"].append({"name": "data", "persistentVolumeClaim": {"claimName": "data"}})
    home.cluster.apply(claim(), workload("Deployment", "web:1", "", pod))
    home.site.directories.clear()
    home.deploy()


def moving_with_the_pvc(home: Home, *skipped: str) -> list[str]:
    """Returns the names of the workloads that a migration of the PVC `data` would move."""

    async def make_plan(api: operations.Cluster) -> plan.MovePlan:
        volume, labels = await api.volume_of("shop/data"), [f"{home.old}:{path}" for path in skipped]
        return await plan.make(api, MoveOptions(node=home.old, volume=volume.name, skipped=labels))

    [move] = operations.run(home.site.layout, print, make_plan).moves
    assert [directory.location.path for directory in move.application.directories] == [PATH]
    return sorted(found.body["metadata"]["name"] for found in move.application.workloads)


@pytest.mark.parametrize(("filesystem", "moving"), [("nfs4", ["web"]), ("ext4", ["web", "wiki"])])
def test_the_migration_of_a_pvc_leaves_the_other_users_of_a_share(
    home: Home, monkeypatch: pytest.MonkeyPatch, filesystem: str, moving: list[str]
) -> None:
    deploy_web_next_to_wiki(home)
    unschedule(home)
    monkeypatch.setattr(host_paths.mount_table, "filesystem_type", lambda *_: filesystem)
    assert moving_with_the_pvc(home) == moving


@pytest.mark.parametrize(("filesystem", "moving"), [("nfs4", ["web"]), ("ext4", ["web", "wiki"])])
def test_the_other_users_of_a_skipped_directory_stay_only_if_it_is_a_share(
    home: Home, monkeypatch: pytest.MonkeyPatch, filesystem: str, moving: list[str]
) -> None:
    deploy_web_next_to_wiki(home)
    monkeypatch.setattr(host_paths.mount_table, "filesystem_type", lambda *_: filesystem)
    assert moving_with_the_pvc(home, PATH) == ["web", "wiki"]  # its backup schedule will follow it
    unschedule(home)
    calls = []
    home.before_call = calls.append
    assert moving_with_the_pvc(home, PATH) == moving
    assert NodeBackups.is_on_share not in calls  # which would wait for a share that hangs


def test_a_share_of_a_workload_that_stays_can_be_skipped(home: Home, monkeypatch: pytest.MonkeyPatch) -> None:
    pod = mounting(PATH)
    pod["volumes"].append({"name": "hung", "hostPath": {"path": "/srv/hung"}})
    pod["containers"][0]["volumeMounts"].append({"name": "hung", "mountPath": "/hung"})
    home.cluster.apply(workload("Deployment", "neighbour:1", "", pod))
    deploy_web_next_to_wiki(home)
    unschedule(home)
    monkeypatch.setattr(host_paths.mount_table, "filesystem_type", lambda *_: "nfs4")
    assert moving_with_the_pvc(home, "/srv/hung") == ["web"]


def requesting(home: Home, percent: int) -> Obj:
    """Returns the resources of a container that takes this share of a node's CPUs."""
    cpu = int(home.site.get(f"node/{home.old}")["status"]["allocatable"]["cpu"])
    return {"requests": {"cpu": f"{cpu * percent * 10}m"}}


def add_application(home: Home, name: str, percent: int, replicas: int = 1, **spec: Any) -> None:
    """Adds a Deployment that has its own directory. Those that come later in the alphabet are planned first."""
    (home.file(home.old).parents[1] / name).mkdir()
    pod = mounting(f"/srv/{name}", resources=requesting(home, percent)) | spec
    home.cluster.apply(workload("Deployment", f"{name}:1", "", pod, replicas=replicas))


def fill_new_node(home: Home, percent: int) -> None:
    pod = {"nodeName": home.new, "containers": [{"name": "a", "image": "a", "resources": requesting(home, percent)}]}
    home.cluster.apply(workload("Pod", "filler:1", "", pod))


def planned(home: Home, destination: str = "") -> list[plan.Move]:
    options = MoveOptions(node=home.old, destination=destination)
    return list(operations.run(home.site.layout, print, partial(plan.make, options=options)).moves)


def nodes_of(home: Home, name: str) -> list[str]:
    home.cluster.wait_until_idle()
    pods = [pod for pod in home.cluster.list("pods", f"app={name}") if "deletionTimestamp" not in pod["metadata"]]
    return [pod["spec"].get("nodeName", "") for pod in pods]


@pytest.mark.parametrize(("replicas", "filled"), [(1, 50), (2, 20)])
def test_an_application_is_not_stopped_if_an_earlier_one_takes_its_room(home: Home, replicas: int, filled: int) -> None:
    add_application(home, "b", 30, replicas)
    add_application(home, "a", 30)
    home.deploy()
    fill_new_node(home, filled)
    assert [move.application.title for move in planned(home) if not move.is_possible] == [f"{home.old}:/srv/a"]
    assert "Insufficient cpu" in home.run("migrate", code=3)
    assert (nodes_of(home, "a"), nodes_of(home, "b")) == ([home.old], [home.new] * replicas)


def test_a_migration_needs_room_for_all_replicas_and_a_failover_for_one(home: Home) -> None:
    add_application(home, "a", 40, replicas=2)
    home.deploy()
    fill_new_node(home, 40)
    assert "Insufficient cpu" in planned(home)[-1].obstacle
    output = home.run("failover", "--dry-run", f"--skip-volume={home.old}:/srv/a")
    assert f"deployments/a in namespace shop will select node {home.new}" in output


def test_an_application_is_not_stopped_if_its_room_is_taken_after_the_plan(home: Home) -> None:
    add_application(home, "a", 60)
    home.deploy()
    home.before_call = lambda method: method is NodeMoves.receive_directories and fill_new_node(home, 60)
    assert "Insufficient cpu" in home.run("migrate", code=3)
    assert (nodes_of(home, "a"), nodes_of(home, "wiki")) == ([home.old], [home.new])


def test_replicas_that_spread_over_nodes_may_move_to_one(home: Home) -> None:
    spread = {"maxSkew": 1, "topologyKey": HOSTNAME, "whenUnsatisfiable": "DoNotSchedule"}
    spread["labelSelector"] = {"matchLabels": {"app": "a"}}
    add_application(home, "a", 10, replicas=2, topologySpreadConstraints=[spread])
    home.deploy()
    home.run("migrate")
    assert nodes_of(home, "a") == [home.new, home.new]


def test_a_pod_that_has_been_replaced_since_the_plan_counts_once(home: Home) -> None:
    add_application(home, "a", 60)
    home.deploy()

    def evict() -> None:
        home.site.call(lambda client: client.patch(f"/api/v1/nodes/{home.old}", {"spec": {"unschedulable": True}}))
        [pod] = home.cluster.list("pods", "app=a")
        home.site.call(lambda client: client.delete(f"/api/v1/namespaces/shop/pods/{pod['metadata']['name']}"))
        assert nodes_of(home, "a") == [home.new]

    async def move_last(api: operations.Cluster) -> list[str]:
        made = await plan.make(api, MoveOptions(node=home.old))
        await asyncio.to_thread(evict)
        run = execution._Execution(api, made)
        await run.move(made.moves[-1])
        return [node for _, node in run.arrived]

    assert operations.run(home.site.layout, print, move_last) == [home.new]


@pytest.mark.parametrize("fits", [True, False])
def test_the_unbound_pod_of_a_transferred_pvc_takes_room_if_it_fits(home: Home, fits: bool) -> None:
    pod = {"containers": [{"name": "a", "image": "skiff.local/toolbox"}]}
    home.cluster.apply(claim(), workload("Deployment", "db:1", pod=pod, strategy={"type": "Recreate"}))
    home.cluster.wait_until_idle()
    pod["containers"][0]["resources"] = requesting(home, 60 if fits else 200)
    unscheduled = {"spec": {"template": {"spec": pod | {"schedulerName": "none"}}}}
    home.site.call(lambda client: client.patch("/apis/apps/v1/namespaces/shop/deployments/db", unscheduled))
    assert nodes_of(home, "db") == [""]
    add_application(home, "a", 60)
    home.deploy()

    async def move_last(api: operations.Cluster) -> str:
        made = await plan.make(api, MoveOptions(node=home.old))
        transfer, _, last = made.moves
        run = execution._Execution(api, made, arrived=[(transfer, home.new)])  # this cluster cannot transfer a PVC
        await run.move(last)
        return " ".join([run.rows[0].problem, *run.problems])

    assert ("Insufficient cpu" in operations.run(home.site.layout, print, move_last)) == fits
    assert nodes_of(home, "a") == [home.old if fits else home.new]


def test_replicas_on_other_nodes_take_no_room_on_the_destination(home: Home) -> None:
    pod = {"containers": [{"name": "a", "image": "skiff.local/toolbox", "resources": requesting(home, 40)}]}
    home.cluster.apply(workload("StatefulSet", "db:1", "", pod, volumeClaimTemplates=[claim()]))
    add_application(home, "a", 40)
    home.deploy()
    path = "/apis/apps/v1/namespaces/shop/statefulsets/db"
    home.site.call(lambda client: client.patch(path, {"spec": {"replicas": 2}}))
    assert nodes_of(home, "db") == [home.old, home.new]
    [third] = home.cluster.add_nodes(1)
    home.cluster.wait_until_idle()
    assert [(move.destination, move.is_possible) for move in planned(home, third)] == [(third, True)] * 3


def test_a_failover_prefers_a_node_that_earlier_applications_leave_room_on(home: Home) -> None:
    for name in "ab":
        add_application(home, name, 40)
    home.deploy()
    fill_new_node(home, 40)
    home.lose_node()

    def destinations() -> list[str]:
        output = home.run("failover", "--dry-run", *(f"--skip-volume={home.old}:/srv/{name}" for name in "ab"))
        return re.findall(r"deployments/[ab] in namespace shop will select node ([^;]+);", output)

    assert destinations() == [home.new, home.new]  # their data are restored, even if a pod has to wait
    home.cluster._call("add_nodes", names=["zeta"], capacity={}, labels={})
    home.cluster.wait_until_idle()
    assert destinations() == [home.new, "zeta"]
