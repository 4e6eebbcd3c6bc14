"""A flag that skiffctl accepts has its effect, and one that it rejects is rejected before anything changes."""

from __future__ import annotations

import asyncio
import json
import os
import socket
import subprocess
import sys
from pathlib import Path
from unittest import mock

import httpx
import pytest

from skiff.commands import image_targets
from skiff.ctl.__main__ import run
from skiff.ctl.client import CliRestClient
from skiff.testing import Cluster
from tests.integration.simcluster.test_pod_failures import pod


def test_flags_before_a_subcommand_count(cluster: Cluster) -> None:
    assert run(["create", "--dry-run=client", "configmap", "dry"]) == 0
    assert run(["create", "--edit", "configmap", "dry"]) == 1, "only files can be edited"
    assert cluster.get("configmap/dry") is None
    assert run(["-n", "default", "create", "-n", "kube-system", "secret", "generic", "there"]) == 0
    assert cluster.get("secret/there", "kube-system")


def test_a_dry_run_deletes_nothing_by_its_path(cluster: Cluster) -> None:
    assert run(["create", "configmap", "one"]) == 0
    assert run(["delete", f"--raw=/api/v1/namespaces/{cluster.namespace}/configmaps/one", "--dry-run=server"]) == 1
    assert cluster.get("configmap/one")


@pytest.mark.parametrize("output", ["bogus", "jsonpath={.a", "go-template-file=missing"])
def test_invalid_output_format_fails_early(cluster: Cluster, output: str) -> None:
    assert run(["create", "configmap", "one", "-o", output]) == 1
    assert cluster.get("configmap/one") is None


def test_a_template_from_a_pipe_serves_all_objects(cluster: Cluster, capsys: pytest.CaptureFixture[str]) -> None:
    reader, writer = os.pipe()
    os.write(writer, b"{.metadata.name} ")
    os.close(writer)
    assert run(["label", "ns", "default", "kube-system", "a=b", f"-o=jsonpath-file=/dev/fd/{reader}"]) == 0
    os.close(reader)
    assert capsys.readouterr().out == "default kube-system "


@pytest.mark.parametrize(("text", "seconds"), [("0", None), ("0s", None), ("0m0s", None), ("-1s", None), ("1m", 60)])
def test_a_request_timeout_of_zero_is_like_none(cluster: Cluster, text: str, seconds: float | None) -> None:
    assert run(["get", "namespace", "default", f"--request-timeout={text}"]) == 0
    with (
        mock.patch("skiff.ctl.commands.get._GetCommand._watch"),
        mock.patch("skiff.ctl.commands.get.asyncio", wraps=asyncio) as library,
    ):
        assert run(["get", "configmaps", "--watch", f"--request-timeout={text}"]) == 0
    library.timeout.assert_called_once_with(seconds)


def test_apply_honors_overwrite_false(cluster: Cluster, tmp_path: Path) -> None:
    (file := tmp_path / "map.yaml").write_text("{apiVersion: v1, kind: ConfigMap, metadata: {name: a}, data: {a: old}}")
    assert run(["apply", "-f", str(file), "--overwrite=true"]) == 0
    cluster.patch("configmap/a", {"data": {"a": "theirs"}})
    assert run(["apply", "-f", str(file), "--overwrite=false"]) == 1
    assert (cluster.get("configmap/a") or {})["data"] == {"a": "theirs"}


def test_run_does_not_pass_over_expose(cluster: Cluster) -> None:
    assert run(["run", "web", "--image=web", "--port=80", "--expose", "--attach"]) == 1
    assert cluster.get("pod/web") is None


@pytest.mark.slow
def test_logs_of_a_kubelet_that_is_not_trusted(cluster: Cluster, capsys: pytest.CaptureFixture[str]) -> None:
    cluster.create(pod("web", logs="hello\n"))
    cluster.wait("pod/web", "Ready")
    with mock.patch.object(CliRestClient, "stream", autospec=True, side_effect=CliRestClient.stream) as stream:
        assert run(["logs", "web", "--insecure-skip-tls-verify-backend", "--prefix"]) == 0
    assert capsys.readouterr().out == "[pod/web/main] hello\n"
    assert stream.call_args.args[2] == {"container": "main", "insecureSkipTLSVerifyBackend": "true"}


@pytest.mark.slow
def test_can_i_matches_server(cluster: Cluster) -> None:
    assert run(["create", "rolebinding", "eve", "--clusterrole=cluster-admin", "--user=eve"]) == 0
    cluster.wait_until_idle()
    for what, code in (("namespaces/default", 0), ("namespaces/kube-system", 1), ("nodes/node-1", 1)):
        assert run(["auth", "can-i", "get", what, "--as=eve"]) == run(["get", what, "--as=eve"]) == code, what


def test_can_i_list_covers_all_groups(cluster: Cluster, capsys: pytest.CaptureFixture[str]) -> None:
    rules = [{"apiGroups": ["", "apps"], "resources": ["deployments"], "verbs": ["get"]}]
    cluster.apply(
        {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "Role", "metadata": {"name": "a"}, "rules": rules}
    )
    assert run(["create", "rolebinding", "eve", "--role=a", "--user=eve"]) == 0
    cluster.wait_until_idle()
    assert run(["auth", "can-i", "--list", "--as=eve"]) == 0
    assert {"deployments", "deployments.apps"} <= set(capsys.readouterr().out.split())


@pytest.mark.slow
def test_exec_starts_without_cryptography(cluster: Cluster) -> None:
    cluster.simulate_pods(commands={"date": "today\n"})
    cluster.create(pod("web"))
    cluster.wait("pod/web", "Ready")
    command = [sys.executable, "-X", "importtime", "-m", "skiff.ctl", "exec", "web", "--", "date"]
    result = subprocess.run(command, capture_output=True, text=True, check=True)
    assert result.stdout == "today\n"
    assert "cryptography" not in result.stderr, "importing it takes a fifth of the command"


def test_sort_by_compares_numbers_in_names(cluster: Cluster, capsys: pytest.CaptureFixture[str]) -> None:
    cluster.apply(*({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": f"a-{n}"}} for n in (2, 10)))
    assert run(["get", "secrets", "--sort-by=.metadata.name", "-o", "name"]) == 0
    assert capsys.readouterr().out == "secret/a-2\nsecret/a-10\n"


@pytest.mark.slow
def test_run_attaches_to_and_removes_the_pod_that_it_has_created(cluster: Cluster) -> None:
    cluster.create(pod("web"))
    overrides = {"metadata": {"name": "other"}, "spec": {"containers": [{"name": "shell", "image": "a"}]}}
    words = ["run", "web", "--image=a", "--attach", f"--overrides={json.dumps(overrides)}"]
    with mock.patch("skiff.ctl.commands.execute.wait_and_attach") as attach:
        assert run([*words, "--detach-keys=bogus"]) == 1
        assert cluster.get("pod/other") is None
        assert run([*words, "--rm"]) == 0
    assert "deletionTimestamp" not in cluster.get("pod/web")["metadata"]
    assert (attach.call_args.args[1].name, attach.call_args.args[2]) == ("other", "shell")
    assert cluster.get("pod/other") is None


def test_an_attached_run_saves_its_configuration(cluster: Cluster) -> None:
    with mock.patch("skiff.ctl.commands.execute.wait_and_attach"):
        assert run(["run", "web", "--image=a", "--attach", "--save-config"]) == 0
    assert run(["apply", "view-last-applied", "pod/web"]) == 0


def test_diff_of_objects_with_the_longest_names(
    cluster: Cluster, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    for letter in "bc":
        manifest = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a" * 252 + letter}}
        (tmp_path / f"{letter}.json").write_text(json.dumps(manifest))
    assert run(["diff", "-f", str(tmp_path)]) == 1
    assert capsys.readouterr().out.count("+kind: ConfigMap") == 2


def test_skiff_image_deletes_its_pod_whatever_the_kuberc_says(
    cluster: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KUBERC", str(tmp_path / "kuberc"))
    assert run(["create", "configmap", "helper", "-n", "kube-system", "--kuberc=off"]) == 0
    assert run(["kuberc", "set", "--section=defaults", "--command=delete", "--option=interactive=true"]) == 0
    flags = [word for word in image_targets.SKIFFCTL if word.startswith(("--namespace", "--kuberc"))]
    assert run([*flags, "delete", "configmap/helper"]) == 0
    assert cluster.get("configmap/helper", "kube-system") is None


@pytest.mark.slow
def test_proxy_replaces_only_an_unused_unix_socket(
    cluster: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)  # the path of a socket must be short
    command = [sys.executable, "-m", "skiff.ctl", "proxy", "--unix-socket=api"]
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind("api")
        listener.listen()
        refused = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    assert (refused.returncode, refused.stderr) == (1, "error: another program listens on api\n")
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as proxy:
        try:
            assert proxy.stdout.readline() == "Starting to serve on api\n"
            with httpx.Client(transport=httpx.HTTPTransport(uds="api"), timeout=None, trust_env=False) as client:
                assert client.get("http://localhost/api/v1/namespaces/default").json()["kind"] == "Namespace"
        finally:
            proxy.kill()


def test_an_unknown_path_is_not_found(cluster, capsys):
    assert run(["get", "--raw", "/nowhere"]) == 1
    assert capsys.readouterr().err.startswith("Error from server (NotFound): ")


def test_a_user_who_may_not_list_still_waits_for_a_deletion(cluster: Cluster) -> None:
    assert run(["create", "role", "get", "--verb=get", "--resource=configmaps"]) == 0
    assert run(["create", "rolebinding", "get", "--role=get", "--user=ann"]) == 0
    assert run(["create", "configmap", "one"]) == 0
    cluster.wait_until_idle()
    assert run(["get", "configmap/one", "--as=ann"]) == 0
    assert run(["wait", "configmap/one", "--for=delete", "--timeout=1s", "--as=ann"]) == 1


@pytest.mark.parametrize("end", ["deleted", "failed with 0"])
def test_run_fails_unless_its_pod_has_succeeded(cluster: Cluster, monkeypatch: pytest.MonkeyPatch, end: str) -> None:
    async def end_pod(*_: object) -> None:
        cluster.wait("pod/job", "Ready")
        if end == "deleted":
            cluster.delete("pod/job")
            cluster.wait("pod/job", "deleted")
        else:
            cluster.simulate_pods("run=job", state="Failed", exit_code=0)

    monkeypatch.setattr("skiff.ctl.commands.execute.wait_and_attach", end_pod)
    assert run(["run", "job", "--image=job", "--restart=Never", "--attach"]) == 1


@pytest.mark.parametrize("flag", ["--env=HOST2", "--from=configmap"])
def test_set_env_rejects_half_a_flag(cluster: Cluster, flag: str) -> None:
    assert run(["create", "deployment", "web", "--image=web"]) == 0
    assert run(["set", "env", "deploy/web", "HOST=db"]) == 0
    assert run(["set", "env", "deploy/web", flag]) == 1
    [container] = (cluster.get("deployment/web") or {})["spec"]["template"]["spec"]["containers"]
    assert container["env"] == [{"name": "HOST", "value": "db"}]


def test_a_dry_run_replaces_nothing_by_its_path(cluster: Cluster, tmp_path: Path) -> None:
    assert run(["create", "configmap", "one", "--from-literal=a=old"]) == 0
    (file := tmp_path / "map.json").write_text('{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "one"}}')
    path = f"/api/v1/namespaces/{cluster.namespace}/configmaps/one"
    assert run(["replace", f"--raw={path}", f"--filename={file}", "--dry-run=client"]) == 1
    assert (cluster.get("configmap/one") or {})["data"] == {"a": "old"}
