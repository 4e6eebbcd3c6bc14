#!/usr/bin/env bash
# Flyte's packages for Python (flyte 2.12.1, flytekit 1.16.31): a task's own LOG_LEVEL loses to the one in the pod template.
#
# Many tasks share a pod template, and one of them sets `env_vars` or `environment` for itself. Both packages write the
# task's variables first and those of the template after them, and Kubernetes takes the last of two equal names. So the task
# runs with the value that all have, and nothing says so. For memory and CPU the task's own wish wins. Leave a variable out of the
# template if a task has to change it.
#
# Seen: what the container of the task gets from each package, in this order.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q uv 2>/dev/null
venv/bin/uv pip install -q --python venv/bin/python flyte==2.12.1 flytekit==1.16.31 kubernetes==37.0.3
cat > template.py <<'PY'
from kubernetes.client import V1Container, V1EnvVar, V1PodSpec

container = V1Container(name="primary", env=[V1EnvVar(name="LOG_LEVEL", value="info")])
spec = V1PodSpec(containers=[container], node_selector={"pool": "batch"})
PY
cat > with_flyte.py <<'PY'
from pathlib import Path

import flyte
from flyte._internal.runtime.task_serde import translate_task_to_wire  # flyte.deploy() sends what this returns
from flyte.models import SerializationContext
from google.protobuf.json_format import MessageToDict
from template import spec

environment = flyte.TaskEnvironment(
    "shop", image="example.com/shop:1", pod_template=flyte.PodTemplate(spec), env_vars={"LOG_LEVEL": "debug"}
)


@environment.task
async def report() -> int:
    return 1


task = translate_task_to_wire(report, SerializationContext(version="1", root_dir=Path.cwd())).task_template
print("flyte:", *(one["value"] for one in MessageToDict(task.k8s_pod.pod_spec)["containers"][0]["env"]))
PY
cat > with_flytekit.py <<'PY'
from flytekit import PodTemplate, task
from flytekit.configuration import ImageConfig, SerializationSettings
from template import spec


@task(pod_template=PodTemplate(spec), environment={"LOG_LEVEL": "debug"})
def report() -> int:
    return 1


settings = SerializationSettings(image_config=ImageConfig.auto(img_name="example.com/shop:1"))
print("flytekit:", *(one["value"] for one in report.get_k8s_pod(settings).pod_spec["containers"][0]["env"]))
PY
seen=$(venv/bin/python with_flyte.py && venv/bin/python with_flytekit.py)
echo "$seen"
[[ $seen == "flyte: debug info"$'\n'"flytekit: debug info" ]]
