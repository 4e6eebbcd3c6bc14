"""Kubeconfigs and key rotation on one real control-plane node. `make test SUITE=credentials` has several, with pods."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Iterator

import pytest

from tests.integration.high_availability.clients import SKIFFCTL, get
from tests.support.hosts.host import Host
from tests.support.hosts.network import lan_hosts

pytestmark = [pytest.mark.slow, pytest.mark.root, pytest.mark.timeout(600)]


@pytest.fixture(scope="module")
def host() -> Iterator[Host]:
    if os.geteuid() != 0 or shutil.which("nft") is None:
        pytest.skip("a control-plane node needs root and nftables")
    with lan_hosts("10.89.95", "cp") as (created,):
        created.skiff("up", "--no-pods", "--no-kubeconfig")
        yield created


def error_of(host: Host, kubeconfig: str, *words: str) -> str:
    """Runs skiffctl with the text of a kubeconfig. Returns "" if it succeeds."""
    path = host.directory.parent / "kubeconfig"
    path.write_text(kubeconfig)
    command = host.command(SKIFFCTL, *words, f"--kubeconfig={path}")
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    return done.stderr if done.returncode else ""


def test_each_kubeconfig_has_its_own_role_and_is_revoked_alone(host: Host) -> None:
    viewer = host.skiff("kubeconfig", "--user=ann", "--role=view", "--namespace=kube-public")
    editor = host.skiff("kubeconfig", "--user=ann", "--role=edit")
    assert error_of(host, viewer.stdout, "get", "configmap", "cluster-info") == ""
    assert "forbidden" in error_of(host, viewer.stdout, "get", "configmaps", "--namespace=default")
    host.skiff("kubeconfig", "revoke", viewer.stderr.split()[-1])
    assert "logged in" in error_of(host, viewer.stdout, "get", "--raw=/api")
    assert error_of(host, editor.stdout, "get", "secrets") == ""
    rows = [line.split() for line in host.skiff("kubeconfig", "list").stdout.splitlines()[1:]]
    assert {row[2]: row[-1] for row in rows} == {"view": "Revoked", "edit": "Active"}


@pytest.mark.long
def test_secrets_outlive_both_rotations_and_old_kubeconfigs_do_not(host: Host) -> None:
    old = (host.kubeconfigs / "super-admin.conf").read_text()
    assert error_of(host, old, "create", "secret", "generic", "password", "--from-literal=value=abc") == ""
    host.skiff("certs", "rotate-encryption-key")
    host.skiff("certs", "rotate-ca", "--yes")
    assert "logged in" in error_of(host, old, "get", "--raw=/api")
    assert get(host, "secret", "password", "-o=jsonpath={.data.value}") == "YWJj"
