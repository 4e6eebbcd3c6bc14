goal(require("deployment/shop")["metadata"]["generation"] == 1, "The Deployment `shop` is as it was.")
goal(cluster.read_subresource("service/shop:80", "proxy/"), "Requests to the Service `shop` succeed.")
