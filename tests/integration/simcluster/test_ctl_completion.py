"""Shell completion of both commands."""

import pytest
from click.shell_completion import ShellComplete

from skiff.__main__ import root as skiff
from skiff.ctl.__main__ import root as skiffctl
from skiff.ctl.__main__ import run
from skiff.testing import Cluster


def complete(line: str) -> list[str]:
    program, *arguments, prefix = line.split(" ")
    completion = ShellComplete(skiff if program == "skiff" else skiffctl, {}, program, "")
    return [item.value for item in completion.get_completions(arguments, prefix)]


@pytest.mark.slow
def test_names_from_the_cluster_and_kubeconfig(cluster: Cluster) -> None:
    assert run(["create", "deployment", "web", "--image=web", "-n", "kube-public"]) == 0
    assert complete("skiffctl get pods -n kube-p") == ["kube-public"]
    assert complete("skiffctl -n kube-public logs deploy/") == ["deploy/web"]
    assert complete("skiffctl get -n kube-public deploy w") == ["web"]
    assert complete("skiffctl get deploy w") == []
    assert complete("skiffctl get deploym") == ["deployments.apps"]
    assert complete("skiffctl --context missing get ns ") == []
    (context,) = complete("skiffctl config use-context ")
    assert complete("skiffctl --context ") == [context]


def test_commands_flags_and_lessons() -> None:
    assert complete("skiffctl learn start quiet-s") == ["quiet-shop"]
    assert complete("skiff cluster cr") == ["create"]
    assert complete("skiff down --gr") == ["--grace-period"], "it needs no access to the state directory"
    assert complete("skiff typo x") == complete("skiffctl typo x") == []
