report = require("deployment/report")
goal("limits" in report["spec"]["template"]["spec"]["containers"][0]["resources"], "There is still a limit.")
goal(report["status"].get("readyReplicas"), "The application runs.")
