"""`skiff dev`: the cluster of `skiff.testing`, from a shell."""

import contextlib
import os
import signal
import sys
import tempfile
from pathlib import Path

import click

from component_base import subprocesses
from component_base.clock import SystemClock
from skiff.commands.conventions import ProgressPrinter, fail
from skiff.commands.version_option import kubernetes_version_option
from skiff.testing.cluster import Cluster, ClusterError
from skiff.testing.fork_server import ForkServer


@click.command(
    short_help="Run a temporary cluster without root or containers.",
    context_settings={"ignore_unknown_options": True},
)
@click.option("--nodes", default=1, type=click.IntRange(1, 5000), show_default=True, help="Number of simulated nodes.")
@kubernetes_version_option
@click.option("--feature-gates", default="", metavar="NAME=BOOL,...", help="Feature gates of the apiserver.")
@click.argument("command", nargs=-1, type=click.UNPROCESSED)
def dev(nodes: int, kubernetes_version: str, feature_gates: str, command: tuple[str, ...]) -> None:
    """Run a temporary cluster until Ctrl-C. Its nodes are simulated: pods become Ready, but no containers run.

    \b
    skiff dev --nodes 100
    skiff dev -- pytest tests/operator      runs a command with KUBECONFIG set, then exits
    """
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    progress = ProgressPrinter(SystemClock())
    with (
        contextlib.suppress(KeyboardInterrupt),
        contextlib.closing(ForkServer("", kubernetes_version, feature_gates)) as host,
        tempfile.TemporaryDirectory(prefix="skiff-dev-") as name,
    ):
        try:
            cluster = Cluster(host.connect(), Path(name))
            if nodes > 1:
                cluster.add_nodes(nodes - 1)
            cluster.simulate_pods(cpu="1m", memory="1Mi")  # so that there are metrics, as in a cluster of `skiff up`
        except (ClusterError, OSError) as error:
            fail(f"cannot start the cluster: {str(error) or type(error).__name__}. {host.output()}")
        if command:
            try:
                sys.exit(
                    subprocesses.run(
                        command, env={**os.environ, "KUBECONFIG": str(cluster.kubeconfig)}, for_user=True
                    ).returncode
                )
            except OSError as error:
                fail(f"{command[0]} cannot be run: {error.strerror}", 127)
        progress.report(f"{cluster.server} is ready, with {nodes} node{'s' * (nodes > 1)}. In another shell:")
        lessons = f"{Path(sys.executable).with_name('skiffctl')} learn page  # exercises, and the dashboard"
        click.echo(f"\n  export KUBECONFIG={cluster.kubeconfig}\n  kubectl get nodes\n  {lessons}\n\nCtrl-C stops it.")
        signal.pause()
