web = require("deployment/web")
container = web["spec"]["template"]["spec"]["containers"][0]
goal(probe := container.get("livenessProbe"), "There is still a liveness probe.")
names = [one.get("name") for one in container.get("ports", ()) if one["containerPort"] == 8080]
goal((probe.get("httpGet") or probe.get("tcpSocket") or {}).get("port", 8080) in (8080, *names), "It succeeds.")
goal(web["status"].get("readyReplicas"), "The application runs.")
