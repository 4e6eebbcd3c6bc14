goal(require("deployment/orders")["status"].get("readyReplicas"), "`orders` keeps running.")
pods = [pod["metadata"]["name"] for pod in cluster.list("pods", "app=orders")]
goal("db\n" in [cluster.read_subresource(f"pod/{pod}:8080", "proxy/") for pod in pods], "It has got the value `db`.")
