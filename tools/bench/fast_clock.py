"""Runs a component with an accelerated clock. Arguments: SPEED MODULE FLAGS…

Event loop timeouts are not scaled, except for idle apiserver connections.
"""

import asyncio
import runpy
import sys
import time

from component_base.clock import SystemClock


def accelerate(speed: float) -> None:
    """For all clocks of this process."""
    now, monotonic = time.time(), time.monotonic()

    async def sleep(_: SystemClock, seconds: float) -> None:
        await asyncio.sleep(max(0.0, seconds) / speed)

    changed = {
        "now": staticmethod(lambda: now + (time.time() - now) * speed),
        "monotonic": staticmethod(lambda: monotonic + (time.monotonic() - monotonic) * speed),
        "sleep": sleep,
    }
    for name, value in changed.items():
        setattr(SystemClock, name, value)


if __name__ == "__main__":
    _, pace, module, *flags = sys.argv
    accelerate(float(pace))
    if module not in ("etcd_raft", "apiserver", "cri_shim"):
        from kubeclient import connection_pool  # late: the memory of components that do without it is measured, too

        connection_pool.IDLE_SECONDS /= float(pace)
    sys.argv = [module, *flags]
    runpy.run_module(module, run_name="__main__", alter_sys=True)
