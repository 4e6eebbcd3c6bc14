#!/usr/bin/env bash
# Free-threaded Python 3.14.7 with opentelemetry-sdk 1.45.2: what later requests do in a thread pool lands in the first one's trace.
#
# In this build a new thread begins with a copy of its starter's context variables. A pool starts a thread when a job needs one,
# and keeps it. So each later job of `run_in_executor` or `submit` in that thread runs in the context of a request that is long over:
# its spans get that request as their parent. It needs no race and no second thread. It hurts those who try a service on the
# free-threaded build and then read its traces. `-X thread_inherit_context=0`, which is how the ordinary build runs, leaves such
# spans without a parent; `asyncio.to_thread` gives them the right one.
#
# Seen: of three requests, one after the other, all queries belong to "first". With the option they belong to none.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
micromamba create -y -q -p "$folder/tool" -c conda-forge 'python=3.14.7=*_cp314t' pip >/dev/null 2>&1
tool/bin/python -m pip install -q opentelemetry-sdk==1.45.2 2>/dev/null
cat > serve.py <<'PY'
import asyncio
from concurrent.futures import ThreadPoolExecutor

from opentelemetry.sdk.trace import TracerProvider

tracer = TracerProvider().get_tracer("shop")
requests = {}


def query():
    with tracer.start_as_current_span("query") as span:
        return requests.get(span.get_span_context().trace_id, "none")


async def handle(name, in_thread):
    with tracer.start_as_current_span(name) as span:
        requests[span.get_span_context().trace_id] = name
        return await in_thread(query)


async def main():
    loop = asyncio.get_running_loop()
    loop.set_default_executor(ThreadPoolExecutor(1))
    for in_thread in (lambda job: loop.run_in_executor(None, job), asyncio.to_thread):
        print(*[await asyncio.create_task(handle(name, in_thread)) for name in ("first", "second", "third")])


asyncio.run(main())
PY
seen=$(tool/bin/python serve.py)
without=$(tool/bin/python -X thread_inherit_context=0 serve.py)
echo "whose trace each query is in, by run_in_executor and by to_thread:"
echo "$seen"
echo "with thread_inherit_context=0:"
echo "$without"
[[ $seen == "first first first"$'\n'"first second third" ]]
[[ $without == "none none none"$'\n'"first second third" ]]
