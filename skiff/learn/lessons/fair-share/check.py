resources = require("deployment/web")["spec"]["template"]["spec"]["containers"][0]["resources"]
goal(resources.get("requests") == {"cpu": "50m", "memory": "16Mi"}, "It requests a CPU of 50m and 16Mi of memory.")
goal(resources.get("limits", {}).get("memory") == "64Mi", "It may use 64Mi of memory.")
