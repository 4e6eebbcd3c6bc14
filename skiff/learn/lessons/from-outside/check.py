goal(require("service/web")["spec"]["ports"][0].get("nodePort"), "The Service `web` has a port on each node.")
goal(cluster.read_subresource("service/web:80", "proxy/"), "Requests to it succeed.")
