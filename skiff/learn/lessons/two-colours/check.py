pages = {cluster.read_subresource("service/web:80", "proxy/") for _ in range(8)}
goal(pages == {"green\n"}, "Every request to `web` gets the version `green`.")
goal(require("deployment/blue")["status"].get("readyReplicas"), "The version `blue` still runs.")
