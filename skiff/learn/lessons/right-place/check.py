fast = [node["metadata"]["name"] for node in cluster.list("nodes", "learn-disk=fast")]
goal(fast, "A node has the label `learn-disk=fast`.")
pods = [one["spec"] for one in cluster.list("pods", "app=db")]
goal(all("'fast'" in str([one.get("nodeSelector"), one.get("affinity")]) for one in pods), "`db` requires this label.")
goal(pods and all(one.get("nodeName") in fast for one in pods), "Its pods run on such a node.")
