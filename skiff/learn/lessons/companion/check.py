web = require("deployment/web")
spec = web["spec"]["template"]["spec"]
found = {one["name"]: str(one) for one in [*spec["containers"], *spec.get("initContainers", ())]}
goal("reader" in found, "The pods of `web` have a container named `reader`.")
goal("'name': 'logs'" in found["reader"], "It mounts the volume `logs`.")
goal(web["status"].get("updatedReplicas") == web["status"].get("readyReplicas") == 1, "The new pod is ready.")
