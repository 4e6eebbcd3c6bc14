fast = [node["metadata"]["name"] for node in cluster.list("nodes", "learn-disk=fast")]
goal(fast, "A node has the label `learn-disk=fast`.")
(pod,) = [one["spec"] for one in cluster.list("pods", "app=db")]
goal("'fast'" in str([pod.get("nodeSelector"), pod.get("affinity")]), "The pod of `db` asks for this label.")
goal(pod.get("nodeName") in fast, "It runs on such a node.")
