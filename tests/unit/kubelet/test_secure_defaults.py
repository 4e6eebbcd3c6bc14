"""The kubelet flags that security benchmarks look for."""

from pathlib import Path

import pytest

from component_base.flags import FlagError
from kubelet import kernel_defaults, settings


def parsed(*flags: str) -> settings.KubeletSettings:
    return settings.from_flags(settings.flags().parse_or_raise(["--kubeconfig=/k", *flags]), "node")


@pytest.mark.parametrize(("host_limit", "pod_limit"), [(4_194_304, 16_384), (7000, 3500)])
def test_one_pod_cannot_use_all_pids(monkeypatch: pytest.MonkeyPatch, host_limit: int, pod_limit: int) -> None:
    monkeypatch.setattr(settings, "process_count", lambda: (1, host_limit))
    assert parsed().pod_pids_limit == pod_limit
    assert parsed("--pod-max-pids=-1").pod_pids_limit is None


def test_the_configuration_file_sets_seccomp_default_and_the_pid_limit(tmp_path: Path) -> None:
    file = tmp_path / "kubelet.yaml"
    header = "apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration\n"
    file.write_text(f"{header}seccompDefault: true\npodPidsLimit: 99\n")
    options = parsed(f"--config={file}")
    assert (options.seccomp_default, options.pod_pids_limit) == (True, 99)
    assert not parsed().seccomp_default


def test_the_read_only_port_can_only_be_off() -> None:
    parsed("--read-only-port=0")
    with pytest.raises(FlagError, match="read-only-port"):
        parsed("--read-only-port=10255")


def test_protect_kernel_defaults_names_the_sysctls_that_differ(monkeypatch: pytest.MonkeyPatch) -> None:
    actual = int(Path("/proc/sys/kernel/panic").read_text())
    monkeypatch.setattr(kernel_defaults, "EXPECTED_SYSCTLS", {"kernel/panic": actual})
    parsed("--protect-kernel-defaults")
    kernel_defaults.EXPECTED_SYSCTLS["kernel/panic"] += 1
    parsed()
    with pytest.raises(ValueError, match=f"sysctl -w kernel.panic={actual + 1}"):
        parsed("--protect-kernel-defaults")
