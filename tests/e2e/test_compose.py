"""`skiff compose` gives the result that was recorded with Docker. The suite docker-reference has more sequences."""

from pathlib import Path

from tests.docker_reference.compose_sequences import recording, run_sequence
from tests.e2e.cluster import NODE_IP, Cluster
from tests.support.hosts.host import SKIFF


def test_volumes_migrations_and_ports_behave_as_in_docker(cluster: Cluster, tmp_path: Path) -> None:
    # CI has no Docker Compose, and this sequence's file needs no normalization.
    (tmp_path / "docker-compose").write_text('#!/bin/sh\ntest "$1" = version || cat compose.yaml\n')
    (tmp_path / "docker-compose").chmod(0o755)

    def shell(script: str) -> list[str]:
        variables = (
            f"KUBECONFIG={cluster.kubeconfig} SKIFF_STATE_DIR={cluster.directory} PATH={tmp_path}:{SKIFF.parent}:$PATH"
        )
        return cluster.command("sh", "-ec", f"cd {tmp_path}; export {variables}; {script}")

    assert run_sequence(shell, "skiff", NODE_IP, "short") == recording("short").read_text()
