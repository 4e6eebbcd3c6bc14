goal(require("resourcequota/pods")["spec"]["hard"] == {"pods": "3"}, "The quota is as it was.")
goal(require("deployment/web")["status"].get("readyReplicas") == 3, "Three pods of `web` are ready.")
