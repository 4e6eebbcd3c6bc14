service = require("service/db")
goal(service["spec"]["clusterIP"] == "None", "It is headless.")
slices = cluster.list("endpointslices", "kubernetes.io/service-name=db")
names = {end.get("hostname") for one in slices for end in one["endpoints"] or ()}
goal(names == {"db-0", "db-1"}, "Both pods have a name in it.")
