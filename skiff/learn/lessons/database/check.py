db = require("statefulset/db")
goal(db["status"].get("readyReplicas") == 2, "Two of its pods are ready.")
volumes = [volume for pod in cluster.list("pods") for volume in pod["spec"]["volumes"]]
claims = {str(one["persistentVolumeClaim"]) for one in volumes if "persistentVolumeClaim" in one}
goal(len(claims) == 2, "Each of them has a volume of its own.")
