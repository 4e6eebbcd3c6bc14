"""What remains of a rootless cluster after `kill -9`. `make test SUITE=vm` runs this on systemd and cgroup v2."""

from dataclasses import replace

from tests.e2e.cluster import eventually
from tests.e2e.rootless.pods import create, expect
from tests.support.hosts.rootless import User


def test_no_process_remains_and_prune_removes_files_and_cgroups(user: User) -> None:
    pid, kubeconfig = user.start_cluster()
    shell = replace(user, kubeconfig=kubeconfig)
    create(shell, "sleeper", "exec sleep 1d", securityContext={"runAsUser": 1000})
    eventually(lambda: "sleep 1d" in user.processes(), "the container's process")
    expect(shell, "skiffctl get pod sleeper", "Running")
    uid = shell.sh("skiffctl get pod sleeper -o jsonpath={.metadata.uid}")
    # Other tests' cgroups may disappear during the search.
    find_cgroups = f"find /sys/fs/cgroup -name pod{uid} 2>/dev/null || true"
    assert user.sh(find_cgroups)

    user.sh(f"kill -9 {pid}")
    eventually(user.processes, "all processes to exit", accept=lambda processes: not processes)
    assert user.sh("skiff dev --prune >&2; ls -A .cache/skiff/rootless") == ""
    eventually(lambda: not user.sh(find_cgroups), "the pod's cgroups to be removed")
