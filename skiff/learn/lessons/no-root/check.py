labels = require(f"namespace/{cluster.namespace}")["metadata"]["labels"]
goal(labels.get("pod-security.kubernetes.io/enforce") == "restricted", "The namespace is as strict as before.")
goal(require("deployment/web")["status"].get("readyReplicas"), "The pod of `web` runs.")
