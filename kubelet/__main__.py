"""`python -m kubelet`: parses the flags and runs the kubelet until SIGTERM."""

import asyncio
import socket
import sys

from component_base import flags, logs
from component_base.tasks import run_service
from kubeclient.kubeconfig import KubeConfigError
from kubelet.run import run
from kubelet.settings import flags as known_flags
from kubelet.settings import from_flags


def main() -> int:
    flag_values = known_flags().parse(check=lambda parsed: parsed["kubeconfig"] and from_flags(parsed, ""))
    logs.setup("kubelet", flag_values["v"], flag_values["logging-format"])
    try:
        settings = from_flags(flag_values, socket.gethostname())
    except ValueError as error:
        flags.fail("kubelet", str(error))

    async def run_kubelet(stop: asyncio.Event) -> None:
        try:
            await run(settings, stop)
        except (KubeConfigError, OSError) as error:
            flags.fail("kubelet", str(error))

    return run_service(run_kubelet)


if __name__ == "__main__":
    sys.exit(main())
