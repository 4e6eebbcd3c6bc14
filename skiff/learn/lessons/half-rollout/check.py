web = require("deployment/web")
goal("readinessProbe" in web["spec"]["template"]["spec"]["containers"][0], "There is still a readiness probe.")
goal(cluster.read_subresource("service/web:80", "proxy/"), "Requests to the Service `web` succeed.")
