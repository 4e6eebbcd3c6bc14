web = require("deployment/web")
goal(web, "The Deployment `web` is still there.")
status, (container,) = web["status"], web["spec"]["template"]["spec"]["containers"]
goal(container.get("env") == [{"name": "LEVEL", "value": "high"}], "It has the settings of the good version.")
goal(status.get("updatedReplicas") == status.get("readyReplicas") == status["replicas"] == 3, "Its rollout is done.")
