pod = require("pod/hello")
goal(pod["status"]["phase"] == "Running", "It runs.")
goal(cluster.read_subresource("pod/hello:8080", "proxy/"), "It serves requests on port 8080.")
