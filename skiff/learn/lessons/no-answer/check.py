goal(cluster.get("networkpolicy/default-deny"), "Nothing is allowed by default.")
specs = [one["spec"] for one in cluster.list("networkpolicies") if one["spec"]["podSelector"] != {}]
peers = [peer for spec in specs for rule in spec.get("ingress", ()) for peer in rule.get("from", ())]
goal({"podSelector": {"matchLabels": {"app": "shop"}}} in peers, "The pods of `shop` can reach `db`.")
