goal(cluster.list("secrets", "owner=helm,name=site,status=deployed"), "Helm has installed `site`.")
site = require("deployment/site")
goal(site and site["status"].get("readyReplicas") == 2, "Two pods of it are ready.")
