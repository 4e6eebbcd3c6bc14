"""What the processes that coordinate an operation have in common."""

import logging
import sys
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path

from apimachinery import Obj
from component_base import logs
from skiff.errors import CommandError
from skiff.node.config.settings import Layout
from skiff.operations.cluster import Cluster, run

log = logging.getLogger(__name__)


def run_claimed(coordinate: Callable[[Cluster, Obj], Awaitable[list[str]]]) -> None:
    """Passes the claimed object to `coordinate`, and logs the problems that it returns.

    The process's arguments are STATE_DIR, the object's PATH, and the IDENTITY with which the supervisor has claimed it.
    """
    state, path, identity = sys.argv[1:]
    name = path.rpartition("/")[2]
    logs.setup("storage", 0)

    async def run_if_claimed(cluster: Cluster) -> list[str]:
        body = await cluster.find(path)
        if body is None or body["status"].get("coordinator") != identity:
            return []
        return await coordinate(cluster, body)

    try:
        problems = run(Layout.of(Path(state)), partial(log.info, "%s: %s", name), run_if_claimed)
    except (CommandError, OSError) as error:
        problems = [str(error)]
    for problem in problems:
        log.warning("%s: %s", name, problem)
