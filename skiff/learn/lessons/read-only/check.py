require("serviceaccount/robot")
robot = f"system:serviceaccount:{cluster.namespace}:robot"
goal(cluster.is_allowed(robot, "list", "pods"), "It may list pods.")
others = ("delete", "pods"), ("get", "secrets"), ("list", "services"), ("create", "deployments.apps")
goal(not any(cluster.is_allowed(robot, *one) for one in others), "It may not do anything else.")
