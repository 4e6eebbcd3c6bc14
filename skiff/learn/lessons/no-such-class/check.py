require("storageclass/learn-quick")
goal(require("persistentvolumeclaim/table")["status"]["phase"] == "Bound", "The PVC `table` has got its volume.")
goal(require("deployment/table")["status"].get("readyReplicas"), "The pod of `table` runs.")
