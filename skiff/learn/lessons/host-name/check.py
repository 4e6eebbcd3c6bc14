rules = [rule for one in cluster.list("ingresses") for rule in one["spec"].get("rules") or ()]
goal(rules, "There is an Ingress with a rule.")
paths = [path for rule in rules if rule.get("host") == "shop.example.com" for path in rule["http"]["paths"]]
goal(paths and paths[0]["path"] == "/" and paths[0]["pathType"] != "Exact", "It is for all paths of the host.")
goal(paths[0]["backend"].get("service") == {"name": "shop", "port": {"number": 80}}, "It routes to the Service `shop`.")
