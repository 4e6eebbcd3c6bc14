#!/usr/bin/env bash
# Airflow's Kubernetes provider 12.0.0: a task's pod_override cannot take away what the pod template has.
#
# Most tasks take a template, and single ones say what is different. "False", 0 and an empty list count as "nothing said" there, so
# the value of the template stays: the one task that must not use the host's network does, the one that should end at once
# gets ten minutes, and the one that has to stay off the GPU nodes may run there. "True" and other numbers work. Give such tasks
# a template of their own (`pod_template_file` in executor_config).
#
# Seen: the template, the override, and the pod that comes of them. Needs Python 3.10 or later.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q uv 2>/dev/null
venv/bin/uv pip install -q --python venv/bin/python apache-airflow-providers-cncf-kubernetes==12.0.0 apache-airflow==3.3.2
cat > pods.py <<'PY'
from airflow.providers.cncf.kubernetes.pod_generator import PodGenerator
from kubernetes.client import V1Container, V1Pod, V1PodSpec, V1Toleration


def pod(**spec):
    return V1Pod(spec=V1PodSpec(containers=[V1Container(name="base", image="airflow")], **spec))


template = pod(host_network=True, termination_grace_period_seconds=600, tolerations=[V1Toleration(key="gpu")])
override = pod(host_network=False, termination_grace_period_seconds=0, tolerations=[])
for name, one in {
    "template": template,
    "override": override,
    "pod": PodGenerator.reconcile_pods(template, override),
}.items():
    keys = [toleration.key for toleration in one.spec.tolerations]
    print(f"{name}: host network {one.spec.host_network}, {one.spec.termination_grace_period_seconds} s, tolerates {keys}")
PY
seen=$(AIRFLOW_HOME=$folder/home venv/bin/python pods.py 2>/dev/null)
echo "$seen"
[[ $seen == *"override: host network False, 0 s, tolerates []
pod: host network True, 600 s, tolerates ['gpu']" ]]
