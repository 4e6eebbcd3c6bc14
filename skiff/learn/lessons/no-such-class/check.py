need("storageclass/learn-quick")
goal(need("persistentvolumeclaim/table")["status"]["phase"] == "Bound", "The claim `table` has got its volume.")
goal(need("deployment/table")["status"].get("readyReplicas"), "The pod of `table` runs.")
