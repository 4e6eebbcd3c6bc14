service = require("service/web")
goal(80 in [port["port"] for port in service["spec"]["ports"]], "It has port 80.")
goal(cluster.read_subresource("service/web:80", "proxy/"), "Requests to it are served by a pod.")
