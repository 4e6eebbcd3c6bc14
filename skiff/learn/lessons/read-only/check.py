require("serviceaccount/robot")
robot = f"system:serviceaccount:{cluster.namespace}:robot"
goal(cluster.is_allowed(robot, "list", "pods"), "It may list pods.")
# get and watch reveal nothing that list does not.
excess = sorted(permissions(robot) - {"get pods", "list pods", "watch pods"})
goal(not excess, "It may not do anything else.", f"Now it may {', '.join(excess[:3])}.")
goal(not permissions(robot, "default"), "It has no permissions in other namespaces.")
others = f"system:serviceaccount:{cluster.namespace}:default"
goal(not permissions(others), "Other ServiceAccounts have gained nothing.")
