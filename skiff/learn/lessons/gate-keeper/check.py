goal(require("deployment/web")["status"].get("readyReplicas"), "The pod of `web` runs.")
