#!/usr/bin/env bash
# dask-kubernetes 2026.3.0 (operator for Dask clusters): to scale one group of workers down stops workers of another one.
#
# A cluster may have groups of unlike workers, and `cluster.scale(1, worker_group="gpu")` is to save the price of a machine with a
# GPU. The operator asks Dask's scheduler for any one worker that is easy to miss, and deletes its deployment. That is often one
# of the default group, which stays a worker short, as its number has not changed, while the GPU goes on costing. The autoscaler
# does the same the other way round. Use a cluster for each kind of worker.
#
# Seen: whom the operator wants to delete when it is told to take one from "gpu"; scheduler and workers are real, without
# Kubernetes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q --no-compile dask-kubernetes==2026.3.0 distributed==2026.11.0 2>/dev/null
cat > scale.py <<'PY'
import asyncio
import logging

from dask_kubernetes.operator.controller import controller
from distributed import Client, Scheduler, Worker


async def scale():
    async with (
        Scheduler(host="127.0.0.1", port=0, dashboard_address="127.0.0.1:0") as scheduler,
        Worker(scheduler.address, name="prices-default-worker-1"),
        Worker(scheduler.address, name="prices-gpu-worker-1") as gpu,
        Client(scheduler.address, asynchronous=True) as client,
    ):

        async def address(*_, port_name="tcp-comm", **__):
            return scheduler.address if port_name == "tcp-comm" else f"http://127.0.0.1:{scheduler.http_server.port}"

        controller.get_scheduler_address = address
        data = await client.scatter("a model", workers=[gpu.address])
        stopped = await controller.retire_workers(1, "prices-scheduler", "prices-gpu", "default", logging.getLogger())
        print("one less in prices-gpu:", *stopped)
        del data


asyncio.run(scale())
PY
seen=$(env -u http_proxy -u HTTP_PROXY venv/bin/python scale.py 2>/dev/null)
echo "$seen"
[[ $seen == "one less in prices-gpu: prices-default-worker-1" ]]
