#!/usr/bin/env bash
# kubernetes 37.0.3 (the official Python client) creates the pod without the sidecar that was appended to its list.
#
# Until 36 a model kept the list or dictionary that it was given. So programs pass `containers` to V1PodSpec and append to
# it afterwards, and do the same with env, volumes and labels. Since 37 the models are Pydantic's, which keep a copy: what
# comes later is not sent, and there is no error. `pod.spec.containers.append(...)` works with both.
#
# Seen: the same program sends the containers web and proxy with 36.0.3, and only web with 37.0.3; a label is lost too.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
cat > pod.py <<'PY'
from kubernetes.client import ApiClient, V1Container, V1ObjectMeta, V1Pod, V1PodSpec

containers = [V1Container(name="web", image="web:1")]
labels = {"app": "shop"}
pod = V1Pod(metadata=V1ObjectMeta(name="shop", labels=labels), spec=V1PodSpec(containers=containers))
containers.append(V1Container(name="proxy", image="proxy:1"))
labels["team"] = "blue"
sent = ApiClient().sanitize_for_serialization(pod)
print(*(container["name"] for container in sent["spec"]["containers"]), *sent["metadata"]["labels"])
PY
for version in 36.0.3 37.0.3; do
    venv/bin/pip install -q --no-compile "kubernetes==$version" 2>/dev/null
    echo "$version: $(venv/bin/python pod.py)"
done | tee seen
[[ $(<seen) == "36.0.3: web proxy app team"$'\n'"37.0.3: web app" ]]
