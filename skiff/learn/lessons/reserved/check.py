taints = [one["spec"].get("taints", ()) for one in cluster.list("nodes")]
goal(all("learn-reserved" in str(one) for one in taints), "The nodes are still reserved.")
goal(require("deployment/web")["status"].get("readyReplicas"), "The pod of `web` runs.")
