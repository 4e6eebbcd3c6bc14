archive = require("deployment/archive")
goal("livenessProbe" in archive["spec"]["template"]["spec"]["containers"][0], "There is still a liveness probe.")
goal(archive["status"].get("readyReplicas"), "The application has started, half a minute after its pod.")
