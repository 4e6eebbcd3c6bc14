"""Runs pods. `plan`, `status`, `conditions`, `admit` and `backoff` are pure and decide; the other modules act.

`PodWorkers` has a `PodWorker` for each pod. A worker gets a plan from `plan`; `executor`, `launch` and `stop` execute
it.
"""
