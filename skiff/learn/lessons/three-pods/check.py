web = require("deployment/web")
ready = web["status"].get("readyReplicas", 0)
goal(ready == 3, "Three of its pods are ready.", f"Now it is {ready}.")
goal(not cluster.get("pod/web"), "The lonely pod `web` is gone.")
