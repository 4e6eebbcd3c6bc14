robot = f"system:serviceaccount:{cluster.namespace}:robot"
goal(cluster.is_allowed(robot, "list", "pods"), "The ServiceAccount `robot` may list pods.")
goal(not cluster.is_allowed(robot, "delete", "pods"), "It may not delete them.")
