#!/usr/bin/env bash
# flytekit 1.16.31: a task with a GPU in its pod template loses it as soon as it asks for more memory.
#
# `@task(pod_template=…, requests=Resources(mem="8Gi"))` replaces all resources of the template, not just the memory: its GPU and its
# limits are gone. Image, variables and node selector stay, so the task runs, on a node with GPUs, and uses the processor.
# flyte 2 merges the two. Until then, ask for everything in one place.
#
# Seen: the resources of a task that only has the template, and of one that also asks for memory.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q uv 2>/dev/null
venv/bin/uv pip install -q --python venv/bin/python flytekit==1.16.31 kubernetes==37.0.3
cat > tasks.py <<'PY'
from flytekit import PodTemplate, Resources, task
from flytekit.configuration import ImageConfig, SerializationSettings
from kubernetes.client import V1Container, V1PodSpec, V1ResourceRequirements

gpu = V1ResourceRequirements(limits={"nvidia.com/gpu": "1"})
template = PodTemplate(V1PodSpec(containers=[V1Container(name="primary", resources=gpu)]))


@task(pod_template=template)
def small() -> int:
    return 1


@task(pod_template=template, requests=Resources(mem="8Gi"))
def large() -> int:
    return 1


settings = SerializationSettings(image_config=ImageConfig.auto(img_name="example.com/shop:1"))
for one in (small, large):
    print(one.get_k8s_pod(settings).pod_spec["containers"][0]["resources"])
PY
seen=$(venv/bin/python tasks.py)
echo "$seen"
[[ $seen == "{'limits': {'nvidia.com/gpu': '1'}}"$'\n'"{'limits': {}, 'requests': {'memory': '8Gi'}}" ]]
