"""Flags that manifests for upstream's programs contain start ours, too."""

import pytest

from apimachinery import RELEASE
from component_base.flags import FlagError, FlagSet
from controller_manager import options
from scheduler import __main__ as scheduler
from serving import component_flags, version


def flag_set() -> FlagSet:
    flag_set = FlagSet("program", "does something")
    component_flags.add_flags(flag_set)
    return flag_set


@pytest.mark.parametrize("flag", ["--version", "--version=true", "--version=raw"])
def test_the_version_is_printed(flag: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit, match="0"):
        flag_set().parse([flag])
    assert capsys.readouterr().out == f"Kubernetes {version.VERSION['gitVersion']}\n"


def test_another_build_may_be_reported_but_no_other_release(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(version.VERSION, "gitVersion", release := f"v{RELEASE}.0")
    flag_set().parse_or_raise([f"--version={release}-custom"])
    assert version.VERSION["gitVersion"] == f"{release}-custom"
    with pytest.raises(FlagError, match=f"--version: 'v1.2.0' does not begin with {release}"):
        flag_set().parse_or_raise(["--version=v1.2.0"])


def test_curves_cannot_be_ordered() -> None:
    flag_set().parse_or_raise(["--tls-curve-preferences="])
    with pytest.raises(FlagError, match="OPENSSL_CONF"):
        flag_set().parse_or_raise(["--tls-curve-preferences=29,23"])


@pytest.mark.parametrize("flags", [options.flags(), scheduler.flags()])
def test_flags_of_kubeadm_and_of_the_tests_of_kubectl(flags: FlagSet) -> None:
    flags.parse_or_raise(
        ["--kube-api-content-type=", "--requestheader-client-ca-file=x", "--feature-gates=AllAlpha=false"]
    )
