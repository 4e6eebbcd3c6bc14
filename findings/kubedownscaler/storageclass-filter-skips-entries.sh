#!/usr/bin/env bash
# kubedownscaler 0.4.2: `kubectl downscale --down --storageclass nfs` also stops databases on other storage.
#
# The tool stops all pods that use a storage class, before its maintenance for instance, and starts them again later. It takes the others out
# of its list while it walks through that list, and so never looks at the one behind each of them. Which ones are hit depends
# on the order of names: with a single other Deployment, as on a test cluster, it is right. StatefulSets are the same.
# A dry run prints nothing, so nobody is warned. What helps is to name a namespace that holds nothing else.
#
# Seen: what is scaled to zero if only "files" uses nfs.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv venv
venv/bin/pip install -q --no-compile kubedownscaler==0.4.2 2>/dev/null
cat > down.py <<'PY'
import sys
from types import SimpleNamespace as Object
from unittest.mock import MagicMock, patch

from kubedownscaler.main import main


def deployment(name):
    volume = Object(persistent_volume_claim=Object(claim_name=name))
    template = Object(spec=Object(volumes=[volume]))
    return Object(metadata=Object(name=name, namespace="shop"), spec=Object(replicas=1, template=template))


classes = {"cache": "ssd", "database": "ssd", "files": "nfs", "queue": "ssd", "search": "ssd"}
deployments = {name: deployment(name) for name in classes}
apps, core = MagicMock(), MagicMock()
apps.list_deployment_for_all_namespaces.return_value = Object(items=list(deployments.values()))
apps.list_stateful_set_for_all_namespaces.return_value = Object(items=[])
apps.read_namespaced_deployment.side_effect = lambda name, namespace: deployments[name]
core.read_namespaced_persistent_volume_claim.side_effect = lambda name, namespace: Object(
    spec=Object(storage_class_name=classes[name])
)
sys.argv = ["kubedownscaler", "--down", "--storageclass", "nfs"]
with (
    patch("kubernetes.config.load_kube_config"),
    patch("kubernetes.client.AppsV1Api", return_value=apps),
    patch("kubernetes.client.CoreV1Api", return_value=core),
):
    main()
print("stopped:", *(call.kwargs["name"] for call in apps.patch_namespaced_deployment_scale.call_args_list))
PY
seen=$(venv/bin/python down.py | grep stopped)
echo "$seen"
[[ $seen == "stopped: database files search" ]]
