"""Settings that the kubelet's flags change."""

from __future__ import annotations

import pytest

from kubelet.backoff import KeyedBackoff
from kubelet.settings import KubeletSettings, flags, from_flags


def settings(*arguments: str) -> KubeletSettings:
    return from_flags(flags().parse_or_raise(["--kubeconfig=/k", *arguments]), "host")


@pytest.mark.parametrize(
    ("flag", "field"),
    [("rotate-certificates", "rotate_certificates"), ("authentication-token-webhook", "authentication_token_webhook")],
)
def test_default_features_can_be_disabled(flag: str, field: str) -> None:
    assert getattr(settings(), field) is True
    assert getattr(settings(f"--{flag}=false"), field) is False


def test_image_credential_policy_defaults_to_upstream() -> None:
    assert settings().image_verification.policy == "NeverVerifyPreloadedImages"
    chosen = settings(
        "--image-pull-credentials-verification-policy=NeverVerifyAllowlistedImages",
        "--preloaded-images-verification-allowlist=registry.example.com/base,registry.example.com/open/*",
    )
    assert chosen.image_verification.allowlist == ("registry.example.com/base", "registry.example.com/open/*")


def test_containers_restart_sooner_with_upstreams_feature() -> None:
    gate = "--feature-gates=ReduceDefaultCrashLoopBackOffDecay=true"
    delays = from_flags(flags().parse(["--kubeconfig=k", gate]), "n").restart_delays
    backoff, found = KeyedBackoff(*delays), []
    for _ in range(8):
        backoff.next("a", 0.0, 0.0)
        found.append(backoff.delay("a", 0.0))
    assert found == [1, 2, 4, 8, 16, 32, 60, 60]
    assert [backoff.delay("a", lived) for lived in (600.0, 601.0)] == [60, 0], "forgotten as late as without it"


def test_only_namespaced_sysctls_can_be_allowed() -> None:
    assert (
        settings("--allowed-unsafe-sysctls=kernel.msg*,net.core.somaxconn").allowed_unsafe_sysctls[0] == "kernel.msg*"
    )
    with pytest.raises(ValueError, match=r"--allowed-unsafe-sysctls: 'vm\.swappiness' is not known to be namespaced"):
        settings("--allowed-unsafe-sysctls=vm.swappiness")
