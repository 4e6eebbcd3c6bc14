pages = {cluster.read_subresource("service/shop:80", "proxy/") for _ in range(20)}
goal(pages == {"welcome\n"}, "All requests to `shop` reach the real shop.")
goal(require("deployment/shop-test")["status"].get("readyReplicas"), "The test still runs.")
