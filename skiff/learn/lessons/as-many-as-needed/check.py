scaler = next(iter(cluster.list("hpa")), None)
goal(scaler, "There is a HorizontalPodAutoscaler.")
goal((scaler["spec"]["minReplicas"], scaler["spec"]["maxReplicas"]) == (2, 5), "It keeps 2 to 5 pods.")
shares = [one.get("resource", {}).get("target", {}).get("averageUtilization", 50) for one in scaler["spec"]["metrics"]]
goal(all(40 <= share <= 60 for share in shares), "It aims at about half of what the pods request.")
states = {one["type"]: one["status"] for one in scaler["status"].get("conditions", ())}
goal(states.get("ScalingActive") == "True", "It can measure what the pods use.")
