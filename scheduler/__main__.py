"""`python -m scheduler`: has the flags, ports and Lease of upstream's kube-scheduler."""

import asyncio
from pathlib import Path

from component_base.clock import SystemClock
from component_base.flags import FlagSet, Values
from component_base.lazy import lazily
from component_base.rng import seeded, system_rng
from component_base.tasks import restart_on_failure
from kubeclient.event_series import SeriesRecorder
from kubeclient.informer import InformerFactory
from scheduler.binding import SchedulerClient
from scheduler.framework.profile import ProfileConfig
from scheduler.service import SchedulerService
from serving import config_file
from serving.component import add_common_flags, load_client, run_component, run_program

PROGRAM = "scheduler"


def flags() -> FlagSet:
    found = FlagSet(PROGRAM, "assigns pods to nodes")
    add_common_flags(found, 10259, "kube-scheduler")
    found.string("scheduler-name", "default-scheduler", "The spec.schedulerName to handle, unless --config is set.")
    config_file.declare(found, Path(__file__).with_name("config.yaml"), lazily("scheduler.configuration"))
    return found


async def serve(values: Values, stop: asyncio.Event) -> int:
    clock = SystemClock()
    client = load_client(PROGRAM, values, "kube-scheduler")
    choices, backoff, extenders = {values["scheduler-name"]: ProfileConfig()}, (1.0, 10.0), []
    if values["config"]:
        choices, backoff, extenders = values["config"].content
    recorders = {name: SeriesRecorder(client, name, clock) for name in choices}
    informers = InformerFactory(client, clock, next(iter(recorders.values())))
    # Choosing between equal nodes needs no secure randomness, so a fast generator with one random seed is enough.
    rng = seeded(system_rng().getrandbits(64))
    service = SchedulerService(informers, SchedulerClient(client, recorders), clock, rng, choices, extenders)
    service.queue.backoff = backoff

    async def work() -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(informers.run())
            for recorder in recorders.values():
                group.create_task(recorder.run())
            await informers.synced()
            group.create_task(restart_on_failure(service.run, "scheduling", clock))

    return await run_component(PROGRAM, values, client, clock, stop, work)


if __name__ == "__main__":
    run_program(flags(), serve)
