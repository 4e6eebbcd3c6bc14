web = require("deployment/web")
goal(web and web["status"].get("availableReplicas") == 3, "The Deployment `web` has three pods that are available.")
pages = {
    cluster.read_subresource(f"pod/{pod['metadata']['name']}:8080", "proxy/").strip()
    for pod in cluster.list("pods", "app=web")
}
goal(pages == {"version 2"}, "All of them say `version 2`.", f"Now they say {' and '.join(sorted(pages))!r}.")
