agent = require("daemonset/agent")
nodes, ready = agent["status"].get("desiredNumberScheduled"), agent["status"].get("numberReady")
goal(nodes and nodes == ready, "Its pod is ready on each node.")
