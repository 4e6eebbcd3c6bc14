goal(cluster.list("pods", "app=shop"), "The pods of `shop` have the labels that they had.")
goal(cluster.read_subresource("service/shop:80", "proxy/"), "Requests to the Service `shop` succeed.")
