"""The commands for a running cluster."""

from __future__ import annotations

import json
import platform
from pathlib import Path

import pytest

from cri_shim.images.builtin_images import GO_ARCHITECTURES, toolbox_image
from cri_shim.images.image_build import MANIFEST_TYPE, blob_path, sha256_digest
from tests.e2e.cluster import NODE_IP, SERVICES, Cluster, Kubectl, eventually
from tests.support.hosts.host import SKIFF


def test_status_lists_components_and_next_certificate_expiry(cluster: Cluster) -> None:
    shown = eventually(lambda: cluster.skiff("status").stdout, "all services are ready")
    assert [line.split()[0] for line in shown.splitlines()[1 : len(SERVICES) + 1]] == [
        "etcd",
        "apiserver",
        "controller_manager",
        "scheduler",
        "containerd",
        "cri_shim",
        "kubelet",
        "kube_proxy",
        "cluster_dns",
    ]
    assert "ok    certificates:" in shown


def started_again(cluster: Cluster, before: dict[str, int]) -> set[str]:
    return {name for name, pid in cluster.pids().items() if pid != before[name]}


def test_doctor_finds_this_host_and_its_cluster_fit(cluster: Cluster) -> None:
    shown = eventually(lambda: cluster.skiff("doctor").stdout, "doctor finds nothing that is necessary missing")
    assert "ok    containerd:" in shown
    assert f"ok    node IP: {NODE_IP}\n" in shown
    assert "ok    kubelet: ready" in shown
    assert "FAIL" not in shown


def test_logs_of_known_and_unknown_component(cluster: Cluster) -> None:
    assert "registered node e2e" in cluster.skiff("logs", "kubelet", "--lines=100000").stdout
    wrong = cluster.skiff("logs", "nothing", check=False)
    assert wrong.returncode == 1
    assert "no log for 'nothing'; available: apiserver" in wrong.stderr


def test_certificates_are_renewed_while_the_cluster_runs(cluster: Cluster, newest: Kubectl) -> None:
    before = (cluster.directory / "pki" / "apiserver.crt").read_bytes()
    assert "kubelet-server" in cluster.skiff("certs", "show").stdout
    old = cluster.pids()
    renewed = cluster.skiff("certs", "renew").stdout
    assert "apiserver" in renewed.split()
    assert (
        "Restarted with new certificates: controller_manager, scheduler, kubelet, kube_proxy, cluster_dns." in renewed
    )
    assert (cluster.directory / "pki" / "apiserver.crt").read_bytes() != before
    stay = {"etcd", "apiserver", "containerd", "cri_shim"}
    eventually(lambda: started_again(cluster, old) == old.keys() - stay, "all others are ready again")
    assert newest("get", "nodes").returncode == 0


def test_addon_is_disabled_and_enabled(cluster: Cluster) -> None:
    def shown() -> str:
        return next(
            line.split()[1] for line in cluster.skiff("addons", "list").stdout.splitlines() if "Ingress" in line
        )

    assert shown() == "enabled"
    for command, state in (("disable", "disabled"), ("enable", "enabled")):
        cluster.skiff("addons", command, "ingress")
        assert shown() == state


def test_images_of_the_node(cluster: Cluster, tmp_path: Path) -> None:
    listed = cluster.skiff("image", "list").stdout
    assert "skiff.local/toolbox:latest" in listed
    (tmp_path / "archive.tar").write_bytes(b"nonsense")
    wrong = cluster.skiff("image", "load", str(tmp_path / "archive.tar"), check=False)
    assert wrong.returncode == 1
    assert "is not a tar file" in wrong.stderr
    assert "Traceback" not in wrong.stderr
    with (tmp_path / "archive.tar").open() as pipe:
        load = (SKIFF, "image", "load", "-", f"--state-dir={cluster.directory}")
        assert "is not a tar file" in cluster.run(*load, check=False, stdin=pipe).stderr


@pytest.mark.long
def test_images_without_root(cluster: Cluster, newest: Kubectl, tmp_path: Path) -> None:
    built = toolbox_image(GO_ARCHITECTURES[platform.machine()])
    (tmp_path / "blobs/sha256").mkdir(parents=True)
    for digest, blob in {**built.blobs, sha256_digest(built.manifest): built.manifest}.items():
        (tmp_path / blob_path(digest)).write_bytes(blob)
    entry = {"mediaType": MANIFEST_TYPE, "digest": sha256_digest(built.manifest), "size": len(built.manifest)}
    (tmp_path / "index.json").write_text(json.dumps({"schemaVersion": 2, "manifests": [entry]}))
    # The capability lets this user read a clone in root's home, but not write or connect to containerd.
    capability = ("--inh-caps=+dac_read_search", "--ambient-caps=+dac_read_search")
    image = ("setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", *capability, SKIFF, "image")
    loaded = cluster.run(*image, "load", tmp_path, "--name=mine:1", f"--state-dir={cluster.directory}")
    assert "temporary privileged pod" in loaded.stderr
    assert "library/mine:1" in cluster.skiff("image", "list").stdout
    eventually(
        lambda: "skiff-image-" not in newest("get", "pods", "-n", "kube-system").stdout, "the helper pod's removal"
    )


def test_up_again_changes_nothing(cluster: Cluster) -> None:
    before = cluster.pids()
    cluster.up()
    assert cluster.pids() == before


def test_a_running_cluster_takes_up_an_audit_policy(cluster: Cluster, newest: Kubectl, tmp_path: Path) -> None:
    """Restarts only the service whose flags have changed."""
    policy, log = tmp_path / "policy.yaml", tmp_path / "audit.log"
    policy.write_text("{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: Metadata}]}")
    flags: tuple[str, ...] = (f"apiserver.audit-policy-file={policy}", f"apiserver.audit-log-path={log}")
    flags += ("apiserver.anonymous-auth=false",)  # the readiness probe then needs credentials
    before = eventually(lambda: len(cluster.pids()) == len(SERVICES) and cluster.pids(), "all services are ready")
    wrong = cluster.skiff("up", f"--extra-config=apiserver.authentication-config={policy}", check=False)
    assert "it must be apiserver.config.k8s.io/v1, Kind=AuthenticationConfiguration" in wrong.stderr
    assert cluster.pids() == before
    output = cluster.skiff(
        "up", "--no-kubeconfig", *cluster.flags, *(f"--extra-config={flag}" for flag in flags)
    ).stdout
    assert "new flags for apiserver\n" in output
    # Leaders that could not renew their lease in the meantime exit, as upstream's do.
    assert {"apiserver"} <= started_again(cluster, before) <= {"apiserver", "scheduler", "controller_manager"}
    newest("get", "configmaps", "-n", "kube-public")
    assert '"namespace":"kube-public"' in eventually(log.read_text, "the log is written")
    assert (
        "new flags for apiserver\n" in cluster.skiff("up", "--no-kubeconfig", "--extra-config=", *cluster.flags).stdout
    )
    assert not any(
        "--audit" in word for word in Path(f"/proc/{cluster.pids()['apiserver']}/cmdline").read_text().split("\0")
    )


def test_mistyped_flag_gives_short_error(cluster: Cluster) -> None:
    wrong = cluster.skiff("up", "--frob", check=False)
    assert (wrong.returncode, wrong.stderr) == (2, "skiff: No such option '--frob'; see `skiff up --help`\n")


def test_immutable_settings_cannot_be_changed(cluster: Cluster) -> None:
    result = cluster.skiff("up", "--no-kubeconfig", "--service-cidr=10.97.0.0/16", check=False)
    assert result.returncode == 1
    assert "--service-cidr: this cluster has 10.96.0.0/16" in result.stderr
