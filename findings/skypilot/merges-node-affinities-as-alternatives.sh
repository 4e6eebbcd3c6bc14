#!/usr/bin/env bash
# SkyPilot 0.14.1: a task that wants an H100, in a zone that `pod_config` names, runs on any GPU there, or on an H100 in any zone.
#
# SkyPilot writes the wanted GPU into the pod as a required node affinity. A zone, a pool or a rack is asked for in the same place, in
# `kubernetes.pod_config`. Lists of both are joined, as its docs say. But Kubernetes takes a node if one of the terms in this list fits,
# not all of them, so that two requirements become two alternatives. Use `nodeSelector` in pod_config: it has to fit as well.
#
# Seen: the terms of a pod with both. `sky launch` calls the same two functions.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
export HOME=$folder
python3 -m venv venv
venv/bin/pip install -q uv 2>/dev/null
venv/bin/uv pip install -q --python venv/bin/python skypilot==0.14.1 kubernetes==37.0.3
cat > pod.py <<'PY'
from sky.provision.kubernetes.utils import combine_pod_config_fields, get_node_affinity

wanted = get_node_affinity("nvidia.com/gpu.product", ["H100"], None)
cluster = {"available_node_types": {"ray_head_default": {"node_config": {"spec": {"affinity": {"nodeAffinity": wanted}}}}}}
zone = {"matchExpressions": [{"key": "topology.kubernetes.io/zone", "operator": "In", "values": ["eu-a"]}]}
affinity = {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [zone]}}}
config = {"kubernetes": {"pod_config": {"spec": {"affinity": affinity}}}}
pod = combine_pod_config_fields(cluster, config)["available_node_types"]["ray_head_default"]["node_config"]
required = pod["spec"]["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
print(" or ".join(str(term["matchExpressions"][0]["values"]) for term in required["nodeSelectorTerms"]))
PY
seen=$(venv/bin/python pod.py)
echo "$seen"
[[ $seen == "['H100'] or ['eu-a']" ]]
