#!/usr/bin/env bash
# Airflow's Kubernetes provider 12.0.0: the pod template has a sidecar, a task adds one, and gets a mixture of both.
#
# Containers of the template and of a task's pod_override are merged by their place in the list, not by their name, as Kubernetes
# and the same function (for init containers) do it. So the task's proxy starts with the command, arguments and variables of the
# template's log shipper, which itself is missing. If only one of the two has a sidecar, all is well. Repeat the template's
# containers in the override, in the same order (`V1Container(name="logs")` is enough), and put new ones behind them.
#
# Seen: the containers of the pod. Needs Python 3.10 or later.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q uv 2>/dev/null
venv/bin/uv pip install -q --python venv/bin/python apache-airflow-providers-cncf-kubernetes==12.0.0 apache-airflow==3.3.2
cat > pods.py <<'PY'
from airflow.providers.cncf.kubernetes.pod_generator import PodGenerator
from kubernetes.client import V1Container, V1Pod, V1PodSpec


def pod(*others):
    return V1Pod(spec=V1PodSpec(containers=[V1Container(name="base", image="airflow"), *others]))


template = pod(V1Container(name="logs", image="fluent-bit", command=["fluent-bit"], args=["--output=loki"]))
override = pod(V1Container(name="proxy", image="cloud-sql-proxy"))
for container in PodGenerator.reconcile_pods(template, override).spec.containers:
    print(container.name, container.image, container.command, container.args)
PY
seen=$(AIRFLOW_HOME=$folder/home venv/bin/python pods.py 2>/dev/null)
echo "$seen"
[[ $seen == "base airflow None None
proxy cloud-sql-proxy ['fluent-bit'] ['--output=loki']" ]]
